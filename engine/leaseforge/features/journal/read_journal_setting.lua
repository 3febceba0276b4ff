-- read_journal_setting: reads whether new queues use the journal
--
-- KEYS[1] journal string refuse:<entries>, accept:<entries> or off
-- returns the setting, empty if there is none
-- flags no-writes
local function read_journal_setting(K, A)
  return redis.call('GET', K.journal) or ''
end
