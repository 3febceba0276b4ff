-- sample_waiting: records the highest number of waiting jobs in the current bucket of each size
--
-- Ready and held jobs count as waiting. One hash holds 100 buckets, so that Redis stores it compactly.
--
-- keys guard, ready
-- ARGV[1...] step int | kept_buckets int
-- returns the number of waiting jobs
-- flags allow-oom
-- uses queue

local BUCKETS_PER_HASH = 100

local function sample_waiting(K, A)
  local waiting = redis.call('ZCARD', K.ready) + int_or_zero(read_meta().held)
  for i = 1, #A.step do
    local step = tonumber(A.step[i])
    local bucket = math.floor(NOW / 1000 / step)
    local key = PREFIX .. 'stats:waiting:' .. A.step[i] .. ':' .. text(math.floor(bucket / BUCKETS_PER_HASH))
    local peak = redis.call('HGET', key, text(bucket % BUCKETS_PER_HASH))
    if not peak or waiting > int_or_zero(peak) then
      redis.call('HSET', key, text(bucket % BUCKETS_PER_HASH), text(waiting))
      redis.call('PEXPIRE', key, text(tonumber(A.kept_buckets[i]) * step * 1000))
    end
  end
  return waiting
end
