-- Reads the settings of a queue, and applies its limits.
-- uses records

-- Settings and counters of the queue. Read once a script, because several functions need them.
local meta

-- `fault` is the error if another program has overwritten the key.
local function read_meta()
  if not meta then
    local flat = ignore_damage(redis.pcall('HGETALL', PREFIX .. 'meta'))
    meta = by_name(flat)
    meta.fault = flat.err
  end
  return meta
end

-- Sets a flag that says that a job of the queue has used a feature, such as `steps`, `ordered` or `costs`.
local function note_in_queue(feature)
  if not read_meta()[feature] then
    meta[feature] = '1'
    ignore_damage(redis.pcall('HSET', PREFIX .. 'meta', feature, '1'))
  end
end

-- Until a queue has stored a step, no script names the key `job:<id>:steps` of its jobs.
local function note_steps_in_queue()
  note_in_queue('steps')
end

-- Without a burst, the bucket holds the tokens of a tenth of a second.
local DEFAULT_BURSTS_PER_S = 10

-- Returns the tokens in the bucket of a queue, its rate per second and its burst, or nil without a rate.
local function read_bucket(limits)
  local rate = limits.rate and tonumber(limits.rate)
  if not rate then
    return nil
  end
  local burst = tonumber(limits.burst or '') or math.max(1, rate / DEFAULT_BURSTS_PER_S)
  local since = NOW - (stored_time(limits.tokens_at) or 0)
  return math.min(burst, (tonumber(limits.tokens or '') or burst) + since * rate / 1000), rate, burst
end

-- Returns how many of `want` jobs may be claimed now and whether the queue is paused. For a queue with a rate limit it
-- also returns the tokens in its bucket and the rate per second. The limit for running jobs uses the size of `running`,
-- not a counter, so it stays right after any crash.
local function claim_limit(K, want)
  local limits = read_meta()
  if limits.paused == '1' then
    return 0, true
  end
  local allowed, bucket, rate = want, read_bucket(limits)
  if limits.max_running then
    allowed = math.min(allowed, int_or_zero(limits.max_running) - redis.call('ZCARD', K.running))
  end
  if rate then
    allowed = math.min(allowed, math.floor(bucket))
  end
  return math.max(0, allowed), false, bucket, rate
end
