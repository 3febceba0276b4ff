-- count_due: counts the scheduled and the retrying jobs that are due before each of some times
--
-- KEYS[1] guard     none never exists, see lib/queue.lua
-- KEYS[2] scheduled zset id -> due time
-- KEYS[3] retrying  zset id -> due time
-- ARGV[1...] before_ms int rising
-- returns the counts of scheduled jobs, the counts of retrying jobs
-- flags no-writes
local function count_due(K, A)
  local replies = {}
  for n, key in ipairs({ K.scheduled, K.retrying }) do
    local counts, total, last = {}, redis.call('ZCARD', key), 0
    for i = 1, #A do
      last = last < total and redis.call('ZCOUNT', key, '-inf', '(' .. A[i]) or total
      counts[i] = last
    end
    replies[n] = counts
  end
  return replies
end
