-- Functions for all scripts of a queue: counting, wake-ups, history, quarantine.
--
-- KEYS[1] of these scripts is `guard`, a key that never exists. While Redis Cluster moves the slot to another server, a
-- missing key makes the old server answer TRYAGAIN. Without it a script could see half of the queue's keys.
-- uses records, index, fairness, notify, batch

-- Counts are collected here, and `flush` writes them once at the end of the script: `totals` to the queue's totals and
-- to the current 10 s bucket, `by_type` and `durations` (by kind, job type and class) to the bucket only.
local totals = {}
local by_type = {}
local durations = {}

local function count(name, n)
  totals[name] = (totals[name] or 0) + (n or 1)
end

-- Statistics count 100 job types by name and all others as `other`. `types` holds when each was last seen, updated once
-- an hour. When it is full, a new type replaces the one that was not seen for longest, if that was a day or more.
local known_types = {}
local types_are_full = false

local function make_place_for_type(K)
  if types_are_full or redis.call('HLEN', K.types) < 100 then
    return not types_are_full
  end
  local seen, oldest, oldest_at = redis.call('HGETALL', K.types), nil, NOW - 86400000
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
    local seen_at = redis.call('HGET', K.types, name)
    local is_known = seen_at or make_place_for_type(K)
    if is_known and NOW - int_or_zero(seen_at) >= 3600000 then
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

local frexp = math.frexp

-- Counts a duration in its class. Class c ends at 2^c ms for waits and at 2^(c/4) ms for runs. The last has no end.
local function count_duration(K, kind, ms, job_type)
  local class = 0
  if ms >= 1 then
    local is_run = kind == 'run'
    local _, exponent = frexp(is_run and ms * ms * ms * ms or ms)
    local last = is_run and 127 or 31
    class = exponent < last and exponent or last
  end
  local types, name = durations[kind] or {}, known_type(K, job_type or 'unknown')
  durations[kind] = types
  local classes = types[name]
  if not classes then
    classes = {}
    types[name] = classes
  end
  classes[class] = (classes[class] or 0) + 1
end

-- Writes all counts. The loader calls it at the end of each script that counts.
local function flush(K)
  for kind, types in pairs(durations) do
    for name, classes in pairs(types) do
      for class, n in pairs(classes) do
        by_type[kind .. ':' .. text(class) .. ':' .. name] = n
      end
    end
  end
  if next(totals) == nil and next(by_type) == nil then
    return
  end
  local bucket = PREFIX .. 'stats:10:' .. text(math.floor(NOW / 10000))
  local is_new = false
  for name, n in pairs(totals) do
    ignore_damage(redis.pcall('HINCRBY', K.counts, name, text(n)))
    is_new = ignore_damage(redis.pcall('HINCRBY', bucket, name, text(n))) == n or is_new
  end
  for name, n in pairs(by_type) do
    is_new = ignore_damage(redis.pcall('HINCRBY', bucket, name, text(n))) == n or is_new
  end
  if is_new then
    redis.call('PEXPIRE', bucket, 7200000)
  end
end

-- Raises if one of the queue's sets has the wrong type. Called before the first write, because Redis does not undo
-- writes.
local SETS = { 'ready', 'running', 'scheduled', 'retrying', 'completed', 'cancelled', 'dead', 'deleted' }
local sets_checked = false

local function check_sets(K)
  if sets_checked then
    return
  end
  for _, name in ipairs(SETS) do
    if K[name] then
      redis.call('ZCARD', K[name])
    end
  end
  sets_checked = true
end

-- Settings and counters of the queue. Read once a script, because several functions need them.
local meta

-- `fault` is the error if another program has overwritten the key.
local function read_meta()
  if not meta then
    local flat = ignore_damage(redis.pcall('HGETALL', PREFIX .. 'meta'))
    meta = { fault = flat.err }
    for i = 1, #flat, 2 do
      meta[flat[i]] = flat[i + 1]
    end
  end
  return meta
end

-- Returns whether the journal is on, what happens when the stream is full (refuse or accept), and its maximum length.
local function journal_setting()
  local setting = read_meta().journal
  if not setting then
    return false
  end
  local when_full, limit = string.match(setting, '^(%a+):(%d+)$')
  return when_full ~= nil, when_full, tonumber(limit)
end

-- Writes the changed jobs to the stream if the journal is on. The loader calls it at the end of each script that changes
-- jobs. A full stream loses its oldest entries, never new ones. With `refuse` it may grow to twice its maximum length,
-- because running jobs still end.
local function flush_changes()
  if #changes == 0 then
    return
  end
  local is_on, when_full, limit = journal_setting()
  if not is_on then
    return
  end
  local key = PREFIX .. 'changes'
  ignore_damage(redis.pcall('XADD', key, '*', 'ids', table.concat(changes, ' ')))
  if when_full == 'refuse' then
    limit = 2 * limit
  end
  local length = ignore_damage(redis.pcall('XLEN', key))
  if type(length) == 'number' and length > limit and redis.call('XTRIM', key, 'MAXLEN', '~', text(limit)) > 0 then
    redis.call('HSET', PREFIX .. 'meta', 'unjournaled_at', NOW_TEXT)
  end
end

-- Returns how many of `want` jobs may be claimed now and whether the queue is paused. For a queue with a rate limit it
-- also returns the tokens in its bucket and the rate per second. The limit for running jobs uses the size of `running`,
-- not a counter, so it stays right after any crash.
local function allowance(K, want)
  local limits = read_meta()
  if limits.paused == '1' then
    return 0, true
  end
  local allowed, bucket, rate = want, nil, limits.rate and tonumber(limits.rate)
  if limits.max_running then
    allowed = math.min(allowed, int_or_zero(limits.max_running) - redis.call('ZCARD', K.running))
  end
  if rate then
    local burst = tonumber(limits.burst or '') or math.max(1, rate / 10)
    local since = math.max(0, NOW - (tonumber(limits.tokens_at or '') or 0))
    bucket = math.min(burst, (tonumber(limits.tokens or '') or burst) + since * rate / 1000)
    allowed = math.min(allowed, math.floor(bucket))
  end
  return math.max(0, allowed), false, bucket, rate
end

-- Set by `exchange` while it settles and promotes: its claim wakes a worker if jobs are left.
local wakes_later = false

-- Wakes one idle worker if a job can be claimed now.
local function wake_if_claimable(K)
  if not wakes_later and redis.call('ZCARD', K.ready) > 0 and allowance(K, 1) > 0 then
    wake(K)
  end
end

-- Transitions of jobs that carry a trace context: kind, id, traceparent and attempts of each. Scripts that return only
-- numbers add them to their reply, so that the caller can record spans.
local moves

local function trace_transition(kind, id, traceparent, attempts)
  if traceparent then
    moves = moves or {}
    local n = #moves
    moves[n + 1], moves[n + 2], moves[n + 3], moves[n + 4] = kind, id, traceparent, attempts or '0'
  end
end

-- Adds an ended attempt to the job's history and keeps the last 20. A history of the wrong type is replaced.
local function add_to_history(id, entry)
  local key = record_key(id) .. ':history'
  local pushed = redis.pcall('RPUSH', key, cmsgpack.pack(entry))
  if type(pushed) == 'table' and pushed.err then
    redis.call('UNLINK', key)
    redis.call('RPUSH', key, cmsgpack.pack(entry))
  elseif pushed > 20 then
    redis.call('LTRIM', key, -20, -1)
  end
end

-- Returns the other live job that holds a unique key, or nil. A deleted or ended job does not block the key.
local ENDED = { completed = true, cancelled = true, dead = true, deleted = true }

local function unique_holder(id, unique_key)
  local holder = redis.call('GET', PREFIX .. 'unique:' .. unique_key)
  if holder and holder ~= id then
    local record = read_record(holder)
    if record and not ENDED[record[1]] then
      return holder
    end
  end
  return nil
end

-- Gives a unique key to a job. A damaged `ttl` counts as one day, because an error here would leave half a transition.
local function take_unique(id, unique_key, ttl)
  local ms = int_or_zero(ttl)
  redis.call('SET', PREFIX .. 'unique:' .. unique_key, id, 'PX', text(ms > 0 and ms or 86400000))
end

-- A record has the flag `holds` if the job occupies something until it ends, such as a unique key. Scripts call the next
-- two functions only for these jobs, so other jobs cost nothing.

-- Call it when a job ends, is deleted, is `moved` to another queue or leaves `running`, while its record still exists.
local function release_holds(id, from, to)
  leave_key(id)
  local unique_key, waits, schedule, batch, home = unpack(redis.call('HMGET', record_key(id), 'unique_key', 'waits',
    'schedule', 'batch', 'batch_queue'))
  if not ENDED[to] and to ~= 'moved' then
    return
  end
  if unique_key and redis.pcall('GET', PREFIX .. 'unique:' .. unique_key) == id then
    redis.call('DEL', PREFIX .. 'unique:' .. unique_key)
  end
  -- A moved member stays open until it leaves the outbox.
  if batch and home and not ENDED[from] and to ~= 'moved' then
    count_member(home .. '/' .. batch, 'open', to == 'deleted' and 'removed' or to)
  end
  -- A schedule keeps the results of its last runs, because their jobs are trimmed sooner.
  if schedule and ENDED[to] and not ENDED[from] then
    local schedule_key = PREFIX .. 'schedule:' .. schedule
    if redis.pcall('HEXISTS', schedule_key, 'run:' .. id) == 1 then
      local started_at = redis.call('HGET', record_key(id), 'started_at')
      redis.call('HSET', schedule_key, 'result:' .. id, cmsgpack.pack({ to, started_at, NOW_TEXT }))
    end
  end
  if waits and to ~= 'deleted' then
    redis.call('HDEL', record_key(id), 'waits')
  end
end

-- Call it when an ended or deleted job is to run again. The caller checks `unique_holder` first.
local function retake_holds(id, from)
  local unique_key, unique_ttl, batch, home = unpack(redis.call('HMGET', record_key(id), 'unique_key', 'unique_ttl',
    'batch', 'batch_queue'))
  if batch and home and ENDED[from] then
    count_member(home .. '/' .. batch, from == 'deleted' and 'removed' or from, 'open')
  end
  if unique_key then
    take_unique(id, unique_key, unique_ttl)
  end
end

-- Returns whether one more error group whose key starts with `prefix` fits under `limit`. At the limit it removes the
-- group that was not seen for longest, if that was a day or more and the group has no dead jobs.
local full_prefixes = {}

local function make_place_for_group(K, prefix, limit)
  if full_prefixes[prefix] or redis.call('HLEN', K.groups) < limit then
    return not full_prefixes[prefix]
  end
  local seen, found, oldest, oldest_at = redis.call('HGETALL', K.groups), 0, nil, NOW - 86400000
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
  end
  full_prefixes[prefix] = found >= limit and not oldest
  return not full_prefixes[prefix]
end

-- Returns the key under which an error is counted. One origin (see fingerprints.py) has 20 groups and a queue 1,000.
-- Further errors go to `<origin>-other` and `other`.
local function group_within_limits(K, group)
  if ignore_damage(redis.pcall('HEXISTS', K.groups, group)) ~= 0 then
    return group
  end
  local origin = string.match(group, '^%x+$') and string.sub(group, 1, 8)
  if origin and not make_place_for_group(K, origin, 20) then
    return group_within_limits(K, origin .. '-other')
  end
  return make_place_for_group(K, '', 1000) and group or 'other'
end

-- Adds a release to a list separated by spaces. The first release and the latest nine stay.
local function with_release(releases, release)
  local names = {}
  for name in string.gmatch(releases, '%S+') do
    if name == release then
      return releases
    end
    names[#names + 1] = name
  end
  names[#names + 1] = release
  if #names > 10 then
    table.remove(names, 2)
  end
  return table.concat(names, ' ')
end

-- Marks the group of an error as seen now, and returns its name, its key and its counts.
local function open_group(K, fingerprint, release)
  local group = group_within_limits(K, fingerprint)
  local key, hour = PREFIX .. 'error:' .. group, math.floor(NOW / 3600000)
  local hour_field = 'hour:' .. text(hour)
  local before = ignore_damage(redis.pcall('HMGET', key, 'first', 'total', 'releases', hour_field))
  if before.err then
    redis.call('UNLINK', key)
  elseif not before[4] then
    for _, field in ipairs(redis.call('HKEYS', key)) do
      if tonumber(string.match(field, '^hour:(%d+)$') or hour) <= hour - 48 then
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
-- `message`, `frame` and `release`. Damaged keys never make it raise.
local function record_error(K, fingerprint, cause)
  if not last_group or last_group.fingerprint ~= fingerprint or last_group.release ~= cause.release then
    last_group = open_group(K, fingerprint, cause.release)
  end
  local group = last_group
  group.total, group.in_hour = group.total + 1, group.in_hour + 1
  redis.call('HSET', group.key, 'total', text(group.total), group.hour_field, text(group.in_hour),
    'type', cause.type or 'unknown', 'kind', cause.kind or '', 'message', cause.message or '', 'frame', cause.frame or '')
  return group.name
end

-- Adds a dead job to an error group and returns the group's key. For a restored job the group may be gone: then `cause`
-- creates it again.
local function join_group(K, id, group, cause, died_at)
  if cause and ignore_damage(redis.pcall('HEXISTS', K.groups, group)) == 0 then
    group = record_error(K, group, cause)
  end
  ignore_damage(redis.pcall('ZADD', PREFIX .. 'index:error:' .. group, died_at or NOW_TEXT, id))
  return group
end

-- The group stays when its last job leaves, so that "first seen" survives a retry.
local function leave_group(id, group)
  if group then
    ignore_damage(redis.pcall('ZREM', PREFIX .. 'index:error:' .. group, id))
  end
end

-- Counts a follow-up that its queue refused for good, and notes it in the log of the parent job.
local function refuse_follow_up(parent, note)
  count('follow_ups_refused')
  if read_record(parent) then
    local key = record_key(parent) .. ':log'
    redis.call('RPUSH', key, cmsgpack.pack({ 0, NOW, '', note }))
    redis.call('LTRIM', key, -200, -1)
  end
end

local JOB_KEY_SUFFIXES = { '', ':in', ':out', ':log', ':history', ':corrupt' }

-- Removes the expiry that trim.lua may have set, and lists the job again. Every script that changes the state of a
-- completed job must call it first.
local function persist_job(id)
  if redis.call('HDEL', record_key(id), 'keep_until') == 1 and redis.call('PTTL', record_key(id)) >= 0 then
    list_job(id)
    for _, suffix in ipairs(JOB_KEY_SUFFIXES) do
      redis.call('PERSIST', record_key(id) .. suffix)
    end
  end
end

local function delete_job_keys(ids)
  local keys, n = {}, 0
  for _, id in ipairs(ids) do
    for i = 1, #JOB_KEY_SUFFIXES do
      n = n + 1
      keys[n] = RECORDS .. id .. JOB_KEY_SUFFIXES[i]
    end
  end
  if n > 0 then
    redis.call('UNLINK', unpack(keys))
  end
end

-- Deletes all keys, counts and index entries of the given jobs. The caller removes them from the queue's sets.
local function delete_jobs(ids)
  for _, id in ipairs(ids) do
    unlist_job(id)
  end
  delete_job_keys(ids)
end

-- Makes a job that cannot be read dead, with the reason. The caller removes it from the set that named it. A record of
-- the wrong type is kept as `job:<id>:corrupt`.
local function quarantine(K, id, reason)
  local key = record_key(id)
  if reason == 'record_of_wrong_type' then
    redis.call('RENAME', key, key .. ':corrupt')
  end
  redis.call('HSETNX', key, 'type', 'unknown')
  redis.call('HSETNX', key, 'created_at', text(NOW))
  local job_type = redis.call('HGET', key, 'type')
  count_state(job_type, redis.call('HGET', key, 'state'), 'dead')
  local group = join_group(K, id, record_error(K, reason .. ':' .. job_type, { type = job_type, kind = reason }))
  release_holds(id, redis.call('HGET', key, 'state'), 'dead')
  redis.call('HSET', key, 'state', 'dead', 'reason', reason, 'fp', group, 'token', '', 'finished_at', text(NOW),
    'rev', text(int_or_zero(redis.call('HGET', key, 'rev')) + 1))
  redis.call('ZADD', K.dead, NOW, id)
  changed(id)
  trace_transition('dead:' .. reason, id, redis.call('HGET', key, 'traceparent'), redis.call('HGET', key, 'attempts'))
  count('quarantined')
  count('dead')
end
