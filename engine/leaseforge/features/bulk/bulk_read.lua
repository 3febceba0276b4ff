-- bulk_read: returns a bulk operation
--
-- keys guard, operation
-- returns fields and values, or empty
-- flags no-writes
-- uses queue
local function bulk_read(K, A)
  return redis.call('HGETALL', K.operation)
end
