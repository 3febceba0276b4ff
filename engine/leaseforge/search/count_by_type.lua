-- count_by_type: reads the number of a queue's jobs by state and type
--
-- KEYS[1] guard none never exists, see lib/queue.lua
-- KEYS[2] type_counts hash number of jobs by <state>:<type>
-- ARGV[1] limit int maximum number of fields
-- returns fields and values; or nil if there are more than `limit`
-- flags no-writes
local function count_by_type(K, A)
  return redis.call('HLEN', K.type_counts) <= tonumber(A[1]) and redis.call('HGETALL', K.type_counts)
end
