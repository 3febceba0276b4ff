-- count_due: counts the scheduled and the retrying jobs that are due before each of some times
--
-- Held jobs are in `scheduled` too, but their time is only that of a further check. They are left out unless there are
-- too many to look up.
--
-- keys guard, meta, scheduled, retrying
-- ARGV[1...] before_ms int rising
-- returns the counts of scheduled jobs, the counts of retrying jobs, the number of held jobs that are not left out
-- flags no-writes
-- uses records

local MAX_HELD = 1000

-- Subtracts each held job from the counts of the times after its own.
local function leave_out_held(K, A, counts)
  local held_at = {}
  for _, key in ipairs(redis.call('ZRANGE', PREFIX .. 'held_keys', 0, MAX_HELD)) do
    for _, entry in ipairs(redis.call('ZRANGE', PREFIX .. 'held:' .. key, 0, MAX_HELD)) do
      held_at[#held_at + 1] = tonumber(redis.call('ZSCORE', K.scheduled, entry_id(entry)) or '')
    end
  end
  table.sort(held_at)
  local earlier = 0
  for i = 1, #A.before_ms do
    while held_at[earlier + 1] and held_at[earlier + 1] < tonumber(A.before_ms[i]) do
      earlier = earlier + 1
    end
    counts[i] = counts[i] - earlier
  end
end

local function count_due(K, A)
  local replies = {}
  for n, key in ipairs({ K.scheduled, K.retrying }) do
    local counts, total, last = {}, redis.call('ZCARD', key), 0
    for i = 1, #A.before_ms do
      last = last < total and redis.call('ZCOUNT', key, '-inf', '(' .. A.before_ms[i]) or total
      counts[i] = last
    end
    replies[n] = counts
  end
  local held = int_or_zero(redis.call('HGET', K.meta, 'held'))
  if held > 0 and held <= MAX_HELD then
    leave_out_held(K, A, replies[1])
  end
  replies[3] = held > MAX_HELD and held or 0
  return replies
end
