-- read_set_sizes: counts the jobs in some sets of a queue
--
-- KEYS[1] guard none never exists, see lib/queue.lua
-- KEYS[2] meta  hash exists if the queue exists
-- ARGV[1...] set text a state, index:<name>, or job:<id> for one job | low text lowest score | high text highest score
-- returns now, then the size of each set; or empty if there is no such queue
-- flags no-writes
-- uses queue
local function read_set_sizes(K, A)
  if redis.call('EXISTS', K.meta) == 0 then
    return {}
  end
  local reply = { NOW }
  for i = 1, #A, 3 do
    local key = PREFIX .. A[i]
    local is_job = string.sub(A[i], 1, 4) == 'job:'
    reply[#reply + 1] = is_job and redis.call('EXISTS', key) or redis.call('ZCOUNT', key, A[i + 1], A[i + 2])
  end
  return reply
end
