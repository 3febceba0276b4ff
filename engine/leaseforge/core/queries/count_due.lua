-- count_due: counts the scheduled and the retrying jobs that are due before each of some times
--
-- keys guard, scheduled, retrying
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
