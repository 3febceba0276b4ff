-- roll_up: adds finished 10 s buckets to the buckets of 5 min, 1 h and 1 day
--
-- Adds each bucket once and in order, at most 60 per call and fewer if they are large. The first call for a queue
-- starts with the oldest bucket that is kept, because jobs may have been enqueued long before the first sweep.
--
-- keys guard, meta
-- returns how many buckets were added
-- flags allow-oom
-- uses queue

-- A call stops after this many values. A bucket with 100 busy job types has several thousand.
local MAX_VALUES = 2000
-- The larger buckets: their length in s, and how long they are kept in ms.
local STEPS = { { 300, 93600000 }, { 3600, 691200000 }, { 86400, 7776000000 } }

-- This many buckets of 10 s are kept.
local KEPT_BUCKETS = 720
local BUCKET_MS = 10000
local BUCKETS_PER_CALL = 60

-- Returns the first bucket that is not added yet. After the clock was set back, that is the `open` one. The buckets
-- from there on are emptied, or their old counts would be added twice.
local function first_to_add(K, open)
  local rolled = int_or_zero(redis.call('HGET', K.meta, 'rolled'))
  if stored_time(rolled * BUCKET_MS, BUCKET_MS) then
    return math.max(rolled, open - KEPT_BUCKETS)
  end
  for bucket = math.max(open, rolled - KEPT_BUCKETS), rolled - 1 do
    redis.call('UNLINK', PREFIX .. 'stats:10:' .. text(bucket))
  end
  redis.call('HSET', K.meta, 'rolled', text(open))
  return open
end

local function roll_up(K, A)
  local open = math.floor(NOW / BUCKET_MS)
  local first = first_to_add(K, open)
  local last = math.min(open, first + BUCKETS_PER_CALL)
  if last <= first then
    return 0
  end
  local bucket, added = first, 0
  while bucket < last and added < MAX_VALUES do
    -- Skips damaged statistics, or every later sweep would stop here.
    local flat = ignore_damage(redis.pcall('HGETALL', PREFIX .. 'stats:10:' .. text(bucket)))
    for _, step in ipairs(#flat > 0 and STEPS or {}) do
      local coarse = PREFIX .. 'stats:' .. step[1] .. ':' .. text(math.floor(bucket * 10 / step[1]))
      local is_new = false
      for i = 1, #flat, 2 do
        local sum = ignore_damage(redis.pcall('HINCRBY', coarse, flat[i], flat[i + 1]))
        is_new = sum == tonumber(flat[i + 1]) or is_new
      end
      if is_new then
        redis.call('PEXPIRE', coarse, step[2])
      end
    end
    bucket, added = bucket + 1, added + #flat
  end
  redis.call('HSET', K.meta, 'rolled', text(bucket))
  return bucket - first
end
