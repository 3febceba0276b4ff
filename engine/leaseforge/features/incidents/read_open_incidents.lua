-- read_open_incidents: reads all open incidents
--
-- keys open
-- returns key, record, key, record, ...
-- flags no-writes
local function read_open_incidents(K, A)
  return redis.call('HGETALL', K.open)
end
