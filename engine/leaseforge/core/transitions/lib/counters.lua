-- Counts transitions and durations for the queue's totals and statistics.
-- uses records
-- flush 2 after count, count_type: flush(K)

-- Counts are collected here, and `flush` writes them once at the end of the script: `totals` to the queue's totals and
-- to the current 10 s bucket, `by_type` to the bucket only.
local totals = {}
local by_type = {}

local function count(name, n)
  totals[name] = (totals[name] or 0) + (n or 1)
end

-- Statistics count some job types by name and all others as `other`. `types` holds when each was last seen.
-- When it is full, a new type replaces the one that was not seen for longest, but only after KEEP_TYPE_MS.
local MAX_TYPES = 100
local TYPE_SEEN_INTERVAL_MS = 3600000
local KEEP_TYPE_MS = 86400000
local known_types = {}
local types_are_full = false

local function make_place_for_type(K)
  if types_are_full or redis.call('HLEN', K.types) < MAX_TYPES then
    return not types_are_full
  end
  local seen, oldest, oldest_at = redis.call('HGETALL', K.types), nil, NOW - KEEP_TYPE_MS
  for i = 1, #seen, 2 do
    local at = int_or_zero(seen[i + 1])
    if at <= oldest_at then
      oldest, oldest_at = seen[i], at
    end
  end
  if oldest then
    redis.call('HDEL', K.types, oldest)
  end
  types_are_full = not oldest
  return not types_are_full
end

local function known_type(K, name)
  if not known_types[name] then
    local seen_at = ignore_damage(redis.pcall('HGET', K.types, name))
    if type(seen_at) == 'table' then
      return 'other'
    end
    local is_known = seen_at or make_place_for_type(K)
    if is_known and NOW - int_or_zero(seen_at) >= TYPE_SEEN_INTERVAL_MS then
      redis.call('HSET', K.types, name, text(NOW))
    end
    known_types[name] = is_known and name or 'other'
  end
  return known_types[name]
end

local function count_type(K, name, job_type, n)
  local field = name .. ':' .. known_type(K, job_type or 'unknown')
  by_type[field] = (by_type[field] or 0) + (n or 1)
end

-- Collects when a wait or a run began: job type -> time -> number of jobs. The jobs of one call often share both.
local function add_start(starts, job_type, time)
  job_type, time = job_type or 'unknown', time or NOW_TEXT
  local times = starts[job_type]
  if times then
    times[time] = (times[time] or 0) + 1
  else
    starts[job_type] = { [time] = 1 }
  end
end

local LAST_CLASS = 127
local SHORT_WAIT_MS = 1024

-- Counts the durations from `times` until now by class, and returns their number. Class c ends at 2^(c/4) ms. The
-- last has no end. Waits under 1,024 ms take fewer fields: their class c, at most 10, ends at 2^c ms.
-- `mark` stands before the class.
local function count_durations(K, kind, job_type, times, mark)
  local classes, total = {}, 0
  for time, n in pairs(times) do
    local ms, class = NOW - (tonumber(time) or NOW), 0
    if ms >= 1 then
      local _, exponent = math.frexp((kind == 'run' or ms >= SHORT_WAIT_MS) and ms * ms * ms * ms or ms)
      class = exponent < LAST_CLASS and exponent or LAST_CLASS
    end
    classes[class], total = (classes[class] or 0) + n, total + n
  end
  for class, n in pairs(classes) do
    count_type(K, kind .. ':' .. (mark or '') .. text(class), job_type, n)
  end
  return total
end

-- The time without its last four digits is the number of the current 10 s bucket.
local BUCKET = PREFIX .. 'stats:10:' .. string.sub(NOW_TEXT, 1, -5)
local KEEP_BUCKET_MS = '7200000'

local function add_to_bucket(name, n)
  if ignore_damage(redis.pcall('HINCRBY', BUCKET, name, text(n))) == n then
    redis.call('PEXPIRE', BUCKET, KEEP_BUCKET_MS)
  end
end

-- Like `count`, but writes at once.
local function write_count(K, name, n)
  ignore_damage(redis.pcall('HINCRBY', K.counts, name, text(n)))
  add_to_bucket(name, n)
end

-- Writes all counts. The loader calls it at the end of each script that counts.
local function flush(K)
  for name, n in pairs(totals) do
    write_count(K, name, n)
  end
  for name, n in pairs(by_type) do
    add_to_bucket(name, n)
  end
end
