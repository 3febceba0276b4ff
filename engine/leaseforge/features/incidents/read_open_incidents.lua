-- read_open_incidents: reads all open incidents
--
-- KEYS[1] open hash key -> record
-- returns key, record, key, record, ...
-- flags no-writes
local function read_open_incidents(K, A)
  return redis.call('HGETALL', K.open)
end
