-- set_journal: changes whether new queues use the journal
--
-- keys journal
-- ARGV[1] setting text the new setting
-- returns ok
-- flags allow-oom
local function set_journal(K, A)
  redis.call('SET', K.journal, A.setting)
  return 'ok'
end
