-- read_sizes: counts the jobs in some sets of a queue
--
-- KEYS[1] guard none never exists, see lib/queue.lua
-- KEYS[2] meta  hash exists if the queue exists
-- ARGV[1...] set text a state, or index:error:<key>
-- returns now, then the size of each set; or empty if there is no such queue
-- flags no-writes
-- uses queue
local function read_sizes(K, A)
  if redis.call('EXISTS', K.meta) == 0 then
    return {}
  end
  local sizes = { NOW }
  for i = 1, #A do
    sizes[i + 1] = redis.call('ZCARD', PREFIX .. A[i])
  end
  return sizes
end
