-- read_journal_setting: reads whether new queues use the journal
--
-- keys journal
-- returns the setting, empty if there is none
-- flags no-writes
local function read_journal_setting(K, A)
  return redis.call('GET', K.journal) or ''
end
