-- convert_statistics: gives run times their finer classes, and adds hours up to days, in the next buckets of one size
--
-- Old and new classes look alike, so `stats:migrated` records how far each size is converted. It outlives all buckets
-- of layout 1.
--
-- keys guard
-- ARGV[1] step int length of a bucket in seconds
-- ARGV[2] kept int number of buckets that can exist
-- returns 1 if buckets are left, the number of converted buckets
-- flags allow-oom
-- uses records
local MAX_FIELDS = 2000
local DAY_MS = 86400000
local KEEP_DAY_MS = 90 * DAY_MS
local KEEP_MARKER_MS = 9 * DAY_MS

-- Class c held 2^(c-1) to 2^c ms. The new class 4c - 2 is in the middle of that range.
local function convert_classes(key, fields)
  local old, new = {}, {}
  for i = 1, #fields, 2 do
    local class, job_type = string.match(fields[i], '^run:([1-9]%d*):(.*)$')
    if class then
      old[#old + 1] = fields[i]
      fields[i] = 'run:' .. text(4 * class - 2) .. ':' .. job_type
      new[#new + 1] = fields[i]
      new[#new + 1] = fields[i + 1]
    end
  end
  -- A new name can be the old name of another class, and a hash without fields would lose its lifetime.
  local ttl = redis.call('PTTL', key)
  if #old > 0 then
    redis.call('HDEL', key, unpack(old))
    redis.call('HSET', key, unpack(new))
  end
  if ttl > 0 then
    redis.call('PEXPIRE', key, text(ttl))
  end
end

local function add_to_day(hour, fields)
  local key = PREFIX .. 'stats:86400:' .. text(math.floor(hour / 24))
  for i = 1, #fields, 2 do
    ignore_damage(redis.pcall('HINCRBY', key, fields[i], fields[i + 1]))
  end
  redis.call('PEXPIRE', key, text(KEEP_DAY_MS))
end

local function convert_statistics(K, A)
  local marker = PREFIX .. 'stats:migrated'
  local position = redis.call('HGET', marker, A.step)
  if position == 'done' then
    return { 0, 0 }
  end
  local newest = math.floor(NOW / 1000 / A.step)
  local bucket, converted, read = math.max(tonumber(position) or 0, newest - A.kept), 0, 0
  while bucket <= newest and read < MAX_FIELDS do
    local key = PREFIX .. 'stats:' .. A.step .. ':' .. text(bucket)
    local fields = ignore_damage(redis.pcall('HGETALL', key))
    if #fields > 0 then
      convert_classes(key, fields)
      if A.step == '3600' then
        add_to_day(bucket, fields)
      end
      converted = converted + 1
    end
    bucket, read = bucket + 1, read + #fields / 2
  end
  redis.call('HSET', marker, A.step, bucket > newest and 'done' or text(bucket))
  redis.call('PEXPIRE', marker, text(KEEP_MARKER_MS))
  return { bucket > newest and 0 or 1, converted }
end
