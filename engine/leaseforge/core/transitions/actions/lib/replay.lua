-- Runs an ended job again, for `retry` and `requeue`.
-- uses rewind
local FIELDS_OF_LAST_RUN = { 'failures', 'recoveries', 'error', 'error_kind', 'reason', 'fp', 'finished_at', 'progress',
  'progress_at', 'earlier_failures', 'expires_at', 'not_started', 'deferred_at', 'changed_types', 'task_state',
  'result_size', 'error_args', 'hook_id' }

-- Replaces a payload, with its size and its search tags.
local function edit_payload(id, payload, search)
  local key = record_key(id)
  replace_payload(id, payload)
  unlist_job(id)
  redis.call('HDEL', key, 'search', 'size')
  if search ~= '' then
    redis.call('HSET', key, 'search', search)
  end
  if #payload > LARGE_PAYLOAD then
    redis.call('HSET', key, 'size', text(#payload))
  end
  list_job(id)
end

-- The job goes behind the jobs that are already ready at its priority. It no longer expires.
-- Returns ok, already_done (the same action was repeated), not_found, or conflict: the state does not allow it, the
-- payload is missing, or another live job holds its unique key. Returns refused if the job has no step `from_step`.
local function replay(K, id, action_id, may_replay, from_step, payload, search)
  local job = load_job(id)
  if not job then
    return { 'not_found', '', '' }
  end
  local key, from = record_key(id), job.state
  if job.last_op == action_id then
    return { 'already_done', from, '' }
  end
  if not may_replay[from] or not (payload or job.payload or redis.call('EXISTS', key .. ':in') == 1) then
    return { 'conflict', from, '' }
  end
  local holder = job.unique_key and unique_holder(id, job.unique_key)
  if holder then
    return { 'conflict', from, holder }
  end
  local first_step = from_step ~= '' and select(2, find_step(job.step and read_all_steps(id) or {}, from_step))
  if from_step ~= '' and not first_step then
    return { 'refused', from, '' }
  end
  local seq = redis.call('HINCRBY', K.meta, 'seq', 1)
  local fields = { seq = text(take_turn_again(K, read_meta(), id, seq, job)), last_op = action_id,
    attempts_base = text(int_or_zero(job.attempts)), replays = plus_one(job.replays) }
  for _, name in ipairs(FIELDS_OF_LAST_RUN) do
    fields[name] = false
  end
  if payload or from == 'completed' then
    -- See edit_job.lua.
    fields.edited = payload and job.order and '1' or false
  end
  if job.steps then
    rewind_steps(job, first_step and first_step.n, fields)
  end
  if job.hook_id then
    withdraw_hook(job)
  end
  change_state(job, 'ready', fields)
  if from == 'running' and job.unique_key then
    -- It may have been without a lease for longer than its unique key lasts.
    take_unique(id, job.unique_key, job.unique_ttl)
  end
  redis.call('UNLINK', key .. ':out')
  if payload then
    edit_payload(id, payload, search)
  end
  if payload or first_step or from == 'completed' then
    discard_stream(job)
  end
  trace_transition('replayed:' .. from, id, job.traceparent, job.attempts)
  count('replayed')
  wake_if_claimable(K)
  return { 'ok', 'ready', '', traced_transitions }
end
