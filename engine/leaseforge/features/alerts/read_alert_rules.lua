-- read_alert_rules: reads all alert rules
--
-- keys rules
-- returns name, rule, name, rule, ...
-- flags no-writes
local function read_alert_rules(K, A)
  return redis.call('HGETALL', K.rules)
end
