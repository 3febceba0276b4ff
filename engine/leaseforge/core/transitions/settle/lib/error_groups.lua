-- Counts errors in groups, and lists the dead jobs of each group.
-- uses records

-- A hash from each error group to the job whose message it shows.
-- The producer's Redis user may write `error:*`. No group is named `jobs`.
local MESSAGE_SOURCES = PREFIX .. 'error:jobs'

-- Returns whether one more error group whose key starts with `prefix` fits under `limit`. At the limit it removes the
-- group that was not seen for longest, if that was a day or more and the group has no dead jobs.
local full_prefixes = {}

-- A group keeps its place for at least this long after its last error.
local KEEP_GROUP_MS = 86400000

local function make_place_for_group(K, prefix, limit)
  if full_prefixes[prefix] or redis.call('HLEN', K.groups) < limit then
    return not full_prefixes[prefix]
  end
  local seen, found, oldest, oldest_at = redis.call('HGETALL', K.groups), 0, nil, NOW - KEEP_GROUP_MS
  for i = 1, #seen, 2 do
    if string.sub(seen[i], 1, #prefix) == prefix then
      found = found + 1
      local at = int_or_zero(seen[i + 1])
      if at < oldest_at and redis.call('EXISTS', PREFIX .. 'index:error:' .. seen[i]) == 0 then
        oldest, oldest_at = seen[i], at
      end
    end
  end
  if found >= limit and oldest then
    redis.call('HDEL', K.groups, oldest)
    redis.call('UNLINK', PREFIX .. 'error:' .. oldest)
    ignore_damage(redis.pcall('HDEL', MESSAGE_SOURCES, oldest))
  end
  full_prefixes[prefix] = found >= limit and not oldest
  return not full_prefixes[prefix]
end

local ORIGIN_LENGTH = 8
local MAX_ORIGIN_GROUPS = 20
local MAX_GROUPS = 1000

-- Returns the key under which an error is counted. A group's name starts with its origin: see fingerprints.py.
-- Errors above the limits go to `<origin>-other` and `other`.
local function group_within_limits(K, group)
  if ignore_damage(redis.pcall('HEXISTS', K.groups, group)) ~= 0 then
    return group
  end
  local origin = string.match(group, '^%x+$') and string.sub(group, 1, ORIGIN_LENGTH)
  if origin and not make_place_for_group(K, origin, MAX_ORIGIN_GROUPS) then
    return group_within_limits(K, origin .. '-other')
  end
  return make_place_for_group(K, '', MAX_GROUPS) and group or 'other'
end

local MAX_RELEASES = 10

-- Adds a release to a list separated by spaces. The first release and the latest ones stay.
local function with_release(releases, release)
  local names = {}
  for name in string.gmatch(releases, '%S+') do
    if name == release then
      return releases
    end
    names[#names + 1] = name
  end
  names[#names + 1] = release
  if #names > MAX_RELEASES then
    table.remove(names, 2)
  end
  return table.concat(names, ' ')
end

local HOUR_MS = 3600000
local KEPT_HOURS = 48

-- Marks the group of an error as seen now, and returns its name, its key and its counts.
local function open_group(K, fingerprint, release)
  local group = group_within_limits(K, fingerprint)
  local key, hour = PREFIX .. 'error:' .. group, math.floor(NOW / HOUR_MS)
  local hour_field = 'hour:' .. text(hour)
  local before = ignore_damage(redis.pcall('HMGET', key, 'first', 'total', 'releases', hour_field))
  if before.err then
    redis.call('UNLINK', key)
  elseif not before[4] then
    for _, field in ipairs(redis.call('HKEYS', key)) do
      if tonumber(string.match(field, '^hour:(%d+)$') or hour) <= hour - KEPT_HOURS then
        redis.call('HDEL', key, field)
      end
    end
  end
  redis.call('HSET', key, 'first', before[1] or NOW_TEXT, 'releases', with_release(before[3] or '', release))
  ignore_damage(redis.pcall('HSET', K.groups, group, NOW_TEXT))
  return { fingerprint = fingerprint, release = release, name = group, key = key, hour_field = hour_field,
    total = int_or_zero(before[2]), in_hour = int_or_zero(before[4]) }
end

-- The jobs of one exchange often fail with the same error. Its group is then opened only once.
local last_group

-- Counts one occurrence of an error and returns the key of its group. `cause` has `type` and `kind`, and may have
-- `message` with the `id` of its job, `frame`, `release` and `polling`. Damaged keys never make it raise.
local function record_error(K, fingerprint, cause)
  if not last_group or last_group.fingerprint ~= fingerprint or last_group.release ~= cause.release then
    last_group = open_group(K, fingerprint, cause.release)
  end
  local group = last_group
  group.total, group.in_hour = group.total + 1, group.in_hour + 1
  redis.call('HSET', group.key, 'total', text(group.total), group.hour_field, text(group.in_hour))
  local last = group.cause
  if not last or last.message ~= cause.message or last.frame ~= cause.frame or last.kind ~= cause.kind
      or last.type ~= cause.type or last.polling ~= cause.polling then
    group.cause = cause
    redis.call('HSET', group.key, 'type', cause.type or 'unknown', 'kind', cause.kind or '',
      'message', cause.message or '', 'frame', cause.frame or '', 'polling', cause.polling and '1' or '0')
    if cause.id then
      ignore_damage(redis.pcall('HSET', MESSAGE_SOURCES, group.name, cause.id))
    end
  end
  return group.name
end

-- Returns the error group of a dead job that is restored. If the group is gone, the job's error creates it again.
local function restore_group(K, id, job)
  local group = job.fp or 'unknown'
  if ignore_damage(redis.pcall('HEXISTS', K.groups, group)) ~= 0 then
    return group
  end
  return record_error(K, group, { type = job.type, kind = job.error_kind or job.reason, message = job.error, id = id })
end

local function join_group(id, group, died_at)
  ignore_damage(redis.pcall('ZADD', PREFIX .. 'index:error:' .. group, died_at, id))
end

-- The group stays when its last job leaves, so that "first seen" survives a retry.
local function leave_group(id, group)
  if group then
    ignore_damage(redis.pcall('ZREM', PREFIX .. 'index:error:' .. group, id))
  end
end
