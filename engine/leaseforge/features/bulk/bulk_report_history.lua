-- bulk_report_history: stores a heartbeat or the result of the search in the journal that an operation waits for
--
-- keys guard, operation
-- ARGV[1...] field text | value text
-- returns 1 if the operation was waiting
-- flags allow-oom
local function bulk_report_history(K, A)
  local stored = redis.call('HMGET', K.operation, 'state', 'history_search')
  if stored[1] ~= 'collecting' or stored[2] ~= 'wanted' then
    return 0
  end
  redis.call('HSET', K.operation, 'history_seen_at', NOW_TEXT)
  for i = 1, #A.field do
    redis.call('HSET', K.operation, A.field[i], A.value[i])
  end
  return 1
end
