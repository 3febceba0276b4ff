-- settle: running -> completed | retrying | scheduled | dead | ready | cancelled
--
-- Ends up to 200 attempts. Each needs the token of its claim, so a worker that lost the lease can change nothing: it
-- gets fenced. A token that has settled its job already gets already_done. Both leave the job as it is.
--
-- complete   completed; stores follow-ups, `keep_until` for trim.lua, and the mark of the result. Dead if the
--            result is large and Redis has no room for it (lib/room.lua)
-- fail       retrying, or dead when no attempts are left or the failure is permanent. A failure with `free_retries`,
--            such as an unknown job type, is snoozed up to that many times. Each snooze is `free_delay` longer than the
--            last, up to `max_free_delay`. The field `spared` counts them, or `not_started` if the detail has that.
-- snooze     retrying, without counting a failure. With `deferred`, also no attempt (settle/lib/crash_budget.lua)
--            Both cancel the job instead if it expires before the retry. A job that is retried takes the `fields`
--            of the detail. If that has `search`, `result` is its new payload. With `restarts_steps` it loses its steps.
--            `expires_ms` sets its expiry, from its due time.
-- continue   scheduled, with the same changes; stores follow-ups, and failures and crashes start again at 0. After a
--            cancellation that lets the attempt finish, all this is stored, and the job is cancelled.
-- crash      retrying, or dead when the job lost too many leases and processes (settle/lib/crash_budget.lua)
-- release    ready at its old place, without charge. With `deferred` the job never started, so it had no attempt
-- suspend    scheduled until its wait ends; a new wait stores follow-ups as its children (steps/lib/suspension.lua)
-- cancelled  cancelled; every outcome after which the job would run again leads there too if an operator has
--            cancelled the running job
--
-- Statistics count a failure also as `errored` or as `polled`. They count a snooze, a continuation or a
-- suspension as `waited`. Run times are marked if the attempt did not finish its work.
--
-- A failure, a snooze or a crash stores the `on_failure` of its detail: the job may be older than its task's hook.
--
-- While Redis is almost full, a job that fails loses its earlier attempts and its traceback (settle/lib/details.lua).
--
-- Everything that may raise is read or checked before the first write, because Redis does not undo writes.
--
-- keys guard, meta, counts, types, ready, running, scheduled, retrying, completed, cancelled, dead, groups, outbox
-- keys wake
-- ARGV[1...] id text | token text | outcome complete, fail, snooze, continue, crash, release, suspend or cancelled | result bytes | detail msgpack map or empty | follow_ups packed jobs or empty
-- returns per job: the state it has now, or fenced, or already_done
-- flags allow-oom
-- uses queue, follow_ups, suspension, unfinished, room
-- defers settle_unfinished, continue_job, read_follow_ups, store_follow_ups, suspend, free_resources
-- defers make_room_for_value, refuse_result, list_large_job

-- Completes a job in its record. `save_ended` then moves all completed jobs at once.
local function complete_job(ended, id, record, token, rev, job_type, result, detail)
  if detail and detail.keep then
    redis.call('HSET', record, 'keep_until', text(NOW + int_or_zero(detail.keep)))
  end
  if detail and detail.changed_types then
    redis.call('HSET', record, 'changed_types', detail.changed_types)
  end
  if detail and detail.unused then
    mark_unused_steps(id, detail.unused)
  end
  if result ~= '' then
    redis.call('SET', record .. ':out', result)
  end
  if #result > LARGE_VALUE_BYTES then
    redis.call('HSET', record, 'result_size', text(#result))
  end
  redis.call('HSET', record, 'state', 'completed', 'rev', plus_one(rev), 'settled', token, 'finished_at', NOW_TEXT)
  local ids, types = ended.completed, ended.completed_types
  ids[#ids + 1] = id
  types[job_type] = (types[job_type] or 0) + 1
  changed(id)
end

local function refuse_result(K, id, job_type)
  local kind = 'result_too_large'
  local message = 'Redis is over 70 % full, and has no room for a result over 256 KiB: raise its maxmemory or wait, '
    .. 'and retry the job'
  return settle_unfinished(K, id, 'fail', { kind = kind, permanent = kind, group = kind .. ':' .. job_type,
    head = 'Redis has no room for the result', title = message, message = message }, '')
end

-- Returns the reply for a token that does not hold the job's lease. `values` begins with the job's state.
local function refuse_token(record, token, values)
  if ignore_damage(values)[1] and redis.call('HGET', record, 'settled') == token then
    return 'already_done'
  end
  count('fenced')
  return 'fenced'
end

-- Ends one attempt if its token still holds the lease. Returns the reply, and whether to store its follow-ups.
local function settle_attempt(K, ended, id, token, outcome, result, detail)
  local record = RECORDS .. id
  local values = redis.pcall('HMGET', record, 'state', 'token', 'started_at', 'rev', 'type', 'cancel_requested', 'holds',
    'task_state', 'large')
  local state, current_token, started_at, rev = values[1], values[2], values[3], values[4]
  local job_type, cancel_requested, holds, task_state = values[5] or 'unknown', values[6], values[7], values[8]
  if state ~= 'running' or current_token ~= token then
    return refuse_token(record, token, values), false
  end
  if task_state then
    redis.call('HDEL', record, 'task_state')
  end
  local has_large_result = outcome == 'complete' and #result > LARGE_VALUE_BYTES
  -- A large workflow frees its room only if it completes.
  if has_large_result and not make_room_for_value(K, id, values[9] and NO_LARGE_REPLY_ABOVE or NO_LARGE_VALUE_ABOVE) then
    add_start(ended.unfinished_starts, job_type, started_at)
    return refuse_result(K, id, job_type), false
  elseif outcome == 'complete' then
    add_start(ended.starts, job_type, started_at)
    if has_large_result or values[9] then
      list_large_job(id)
    end
    complete_job(ended, id, record, token, rev, job_type, result, detail)
    if holds then
      notify_completion(id, result)
    end
    -- Creating the deferred functions would make the script half as slow again.
    if holds and holds ~= ONLY_WAITERS then
      free_resources(id, 'completed')
    end
    if cancel_requested then
      redis.call('HDEL', record, 'cancel_requested')
    end
    return 'completed', true
  elseif outcome == 'suspend' and not cancel_requested then
    add_start(ended.starts, job_type, started_at)
    count_type(K, 'waited', job_type)
    local is_new_wait = suspend(id, detail)
    return 'scheduled', is_new_wait
  elseif outcome == 'continue' and cancel_requested ~= '1' then
    -- Only '1' interrupts the attempt. Any other cancellation lets it store its part.
    add_start(ended.starts, job_type, started_at)
    return continue_job(K, id, detail or {}, result), true
  end
  add_start(ended.unfinished_starts, job_type, started_at)
  return settle_unfinished(K, id, outcome, detail or {}, result), false
end

-- Writes what the attempts of one call have collected:
--   completed          the ids of the completed jobs
--   completed_types    their numbers by type
--   starts             the start times of the attempts that finished their work, by type
--   unfinished_starts  those of the other attempts
--   follow_ups         the results of `read_follow_ups` to store
local function save_ended(K, ended)
  local ids, scores = ended.completed, {}
  for i = 1, #ids do
    scores[2 * i - 1] = NOW_TEXT
    scores[2 * i] = ids[i]
  end
  if #ids > 0 then
    redis.call('ZREM', K.running, unpack(ids))
    redis.call('ZADD', K.completed, unpack(scores))
    count('completed', #ids)
  end
  for job_type, times in pairs(ended.starts) do
    count_durations(K, 'run', job_type, times)
    local completed = ended.completed_types[job_type]
    if completed then
      count_state(job_type, 'running', 'completed', completed)
      count_type(K, 'completed', job_type, completed)
    end
  end
  for job_type, times in pairs(ended.unfinished_starts) do
    count_durations(K, 'run', job_type, times, 'u')
  end
  if #ended.follow_ups > 0 then
    store_follow_ups(K, ended.follow_ups)
  end
end

-- Does all that may raise. Returns the details and the follow-ups, each by the number of its settlement.
local function read_settlements(K, A)
  check_sets(K)
  local details, follow_ups = {}, {}
  for i = 1, #A.id do
    local outcome, packed_detail, packed_jobs = A.outcome[i], A.detail[i], A.follow_ups[i]
    if packed_detail ~= '' then
      details[i] = cmsgpack.unpack(packed_detail)
    end
    if outcome == 'suspend' or (details[i] and details[i].restarts_steps) then
      -- Raises if the key has the wrong type.
      redis.call('HLEN', RECORDS .. A.id[i] .. ':steps')
    end
    if packed_jobs ~= '' and (outcome == 'complete' or outcome == 'suspend' or outcome == 'continue') then
      follow_ups[i] = load_claimed_job(A.id[i], A.token[i]) and read_follow_ups(K, A.id[i], packed_jobs)
    end
  end
  return details, follow_ups
end

local function settle(K, A)
  local details, follow_ups = read_settlements(K, A)
  local replies, ended = {}, { completed = {}, completed_types = {}, starts = {}, unfinished_starts = {}, follow_ups = {} }
  for i = 1, #A.id do
    local reply, keeps_follow_ups = settle_attempt(K, ended, A.id[i], A.token[i], A.outcome[i], A.result[i], details[i])
    replies[i] = reply
    if keeps_follow_ups and follow_ups[i] then
      table.insert(ended.follow_ups, follow_ups[i])
    end
  end
  if next(ended.starts) or next(ended.unfinished_starts) then
    save_ended(K, ended)
    wake_if_claimable(K)
  end
  return replies
end
