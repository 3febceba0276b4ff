-- Ends an attempt that has not completed its job. The header of settle.lua describes each outcome.
-- uses queue, crash_budget, expiry, replay, details

-- Names of the outcomes in a job's history.
local ENDED_AS = { fail = 'failed', snooze = 'snoozed', crash = 'crashed', release = 'released', cancelled = 'cancelled',
  suspend = 'cancelled', continue = 'cancelled' }

-- Failures of an attempt whose task has not got its payload.
local BEFORE_THE_TASK = { bad_payload = true, unknown_type = true, wrong_queue = true }

-- Returns the fields that a retry or a continuation changes.
local function revised_fields(detail)
  local revised = detail.fields or {}
  if detail.expires_ms then
    revised.expires_at = text(NOW + detail.delay + detail.expires_ms)
  end
  return revised
end

-- Works like `change_state`, and also stores the changes of a retry or a continuation.
local function revise_job(job, to, fields, time, detail, payload)
  for name, value in pairs(revised_fields(detail)) do
    fields[name] = value
  end
  if fields.cost then
    note_in_queue('costs')
  end
  if detail.restarts_steps and job.steps then
    rewind_steps(job, 1, fields)
  end
  change_state(job, to, fields, time)
  if detail.search then
    edit_payload(job.id, payload, detail.search)
  end
end

-- Ends an attempt that has finished a part of its job, and returns the new state.
local function continue_job(K, id, detail, payload)
  local job, due = load_job(id), text(NOW + (detail.delay or 0))
  local fields = reset_failures(job, { settled = job.token, parts = plus_one(job.parts) })
  fields.parts_ms = text(int_or_zero(job.parts_ms) + math.max(0, NOW - (tonumber(job.started_at or '') or NOW)))
  add_to_history(job, { o = 'continued' })
  count_type(K, 'waited', job.type)
  if job.cancel_requested then
    revise_job(job, 'cancelled', fields, NOW_TEXT, detail, payload)
    count('cancelled')
  else
    revise_job(job, 'scheduled', fields, due, detail, payload)
    extend_unique(job, due)
    count('continued')
  end
  return job.state
end

-- Returns whether a failure has a free retry left. If so, counts it in `fields` and sets the delay in `detail`.
local function take_free_retry(job, fields, detail)
  local counter = detail.not_started and 'not_started' or 'spared'
  local free_retry = int_or_zero(job[counter]) + 1
  if not detail.free_retries or free_retry > detail.free_retries then
    return false
  end
  fields[counter] = text(free_retry)
  detail.delay = math.min(free_retry * detail.free_delay, detail.max_free_delay)
  return true
end

-- Adds an attempt to the job's history, and notes how far its task has got.
local function record_attempt(job, fields, outcome, detail)
  local has_started = not (BEFORE_THE_TASK[detail.kind] or detail.not_started or detail.deferred)
  if (outcome == 'fail' or outcome == 'snooze') and has_started then
    fields.edited = false
  end
  if detail.deferred and outcome == 'release' then
    undo_attempt(job, fields)
  elseif detail.deferred then
    defer_job(job, fields, detail.message)
  else
    add_to_history(job, { o = detail.outcome or ENDED_AS[outcome], k = detail.kind, m = detail.message,
      t = detail.traceback, r = detail.release, a = detail.abandoned, p = detail.step })
  end
  if detail.step and not job.step then
    note_steps_in_queue()
    note_steps_in_type(job.type)
  end
end

-- Counts a failure. If the job gets no retry, adds the `reason` and the error group to `fields`.
local function record_failure(K, job, fields, detail)
  local failures = int_or_zero(job.failures) + 1
  fields.failures, fields.error_kind, fields.error = text(failures), detail.kind or '', detail.head or ''
  local group = record_error(K, detail.group or 'unknown',
    { type = job.type, kind = detail.kind, message = detail.title, frame = detail.frame, release = detail.release,
      polling = detail.polling, id = job.id })
  count('failed')
  count_type(K, 'failed', job.type)
  if detail.polling then
    count('polled')
    count_type(K, 'polled', job.type)
  else
    count_type(K, 'errored', job.type)
  end
  if detail.permanent or ((detail.max or 0) > 0 and failures >= detail.max) then
    fields.reason, fields.fp = detail.permanent or 'attempts_exhausted', group
  end
end

-- Moves a job to the state that follows its attempt. A `reason` from `record_failure` makes it dead.
local function leave_running(K, job, fields, outcome, detail, payload, expires_at)
  local wants_retry, due = outcome == 'fail' or outcome == 'snooze', NOW + (detail.delay or 0)
  if outcome == 'crash' then
    fields.error_kind, fields.error = detail.kind or '', detail.head or ''
    charge_crash(K, job, int_or_zero(detail.max), int_or_zero(detail.delay), fields)
    count('crashed')
  elseif outcome == 'fail' and fields.reason then
    change_state(job, 'dead', fields)
    count('dead')
    count_type(K, 'dead', job.type)
  elseif outcome == 'cancelled' or job.cancel_requested then
    change_state(job, 'cancelled', fields)
    count('cancelled')
  elseif wants_retry and deadline_of(expires_at) <= due then
    expire_job(K, job, fields)
  elseif wants_retry then
    revise_job(job, 'retrying', fields, text(due), detail, payload)
    if detail.restarts_steps then
      discard_stream(job)
    end
    if outcome == 'fail' then
      count('retried')
    end
  else
    -- release: with its old sequence the job returns to its old place.
    if not detail.deferred then
      fields.releases = plus_one(job.releases)
    end
    change_state(job, 'ready', fields)
    count('released')
  end
end

-- Ends one attempt that did not complete, and returns the new state.
local function settle_unfinished(K, id, outcome, detail, payload)
  local job, revised = load_job(id), revised_fields(detail)
  local expires_at = revised.expires_at == nil and job.expires_at or revised.expires_at
  local fields = { settled = job.token, on_failure = detail.on_failure }
  if outcome == 'fail' and take_free_retry(job, fields, detail) then
    outcome = 'snooze'
  end
  record_attempt(job, fields, outcome, detail)
  if outcome == 'fail' then
    record_failure(K, job, fields, detail)
  elseif outcome == 'snooze' then
    count('snoozed')
    count_type(K, 'waited', job.type)
  end
  leave_running(K, job, fields, outcome, detail, payload, expires_at)
  if detail.kind and is_almost_full() then
    drop_failure_details(job)
  end
  return job.state
end
