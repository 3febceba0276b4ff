-- Functions for all scripts of a queue: settings, wake-ups, history, quarantine.
--
-- KEYS[1] of these scripts is `guard`, a key that never exists. While Redis Cluster moves the slot to another server, a
-- missing key makes the old server answer TRYAGAIN. Without it a script could see half of the queue's keys.
-- uses records, index, fairness, notify, batch, counters, holds, error_groups
-- flush 5 after changed, count_member: if changes[1] and read_meta().journal then flush_changes() end

-- Raises if one of the queue's sets has the wrong type. Called before the first write, because Redis does not undo
-- writes.
local SETS = { 'ready', 'running', 'scheduled', 'retrying', 'completed', 'cancelled', 'dead', 'deleted' }
local sets_checked = false

local function check_sets(K)
  if sets_checked then
    return
  end
  for i = 1, #SETS do
    if K[SETS[i]] then
      redis.call('ZCARD', K[SETS[i]])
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
    'rev', plus_one(redis.call('HGET', key, 'rev')))
  redis.call('ZADD', K.dead, NOW, id)
  changed(id)
  trace_transition('dead:' .. reason, id, redis.call('HGET', key, 'traceparent'), redis.call('HGET', key, 'attempts'))
  count('quarantined')
  count('dead')
end
