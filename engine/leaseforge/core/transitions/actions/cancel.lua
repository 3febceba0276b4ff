-- cancel: ready | scheduled | retrying -> cancelled; running -> running, marked as cancelled | cancelled
--
-- A running job stays running until its worker settles it. The worker learns of the request when it renews the lease,
-- and a message makes it do so at once. If the job completes or fails for good before that, this result stands.
-- `cancel_requested` is 1, or `later` if the attempt may finish. The worker does not learn of that request.
--
-- The queue of a job with an expired lease may have no worker to recover it. So with `may_fence` it ends at once, with
-- a lost lease, and a late result is fenced. Not while workers get time to renew after an outage: see recover.lua.
--
-- keys guard, meta, counts, ready, running, scheduled, retrying, cancelled, wake
-- ARGV[1] id             text the job
-- ARGV[2] action_id      text id of the operator's action; a repeated id returns already_done
-- ARGV[3] allowed_states text allowed states, separated by spaces; empty: all states
-- ARGV[4] request        text 1 or later: the value of `cancel_requested`
-- ARGV[5] may_fence      int  1 if a job with an expired lease ends at once
-- returns answer (ok, already_done, not_found, conflict), the job's state
-- flags allow-oom
-- uses queue, lost_lease, lease_check

local function cancel(K, A)
  check_sets(K)
  local job = load_job(A.id)
  if not job then
    return { 'not_found', '' }
  end
  if job.last_op == A.action_id then
    return { 'already_done', job.state }
  end
  if ENDED[job.state] or not is_in_state(job, A.allowed_states) then
    return { 'conflict', job.state }
  end
  local was_running, request = job.state == 'running', job.cancel_requested == '1' and '1' or A.request
  if was_running and request == '1' then
    announce_cancellation(job.id)
  end
  if was_running and not (A.may_fence == '1' and has_lost_lease(K, job.id)) then
    update_job(job, { cancel_requested = request, last_op = A.action_id })
    return { 'ok', job.state }
  end
  local fields = { last_op = A.action_id }
  if was_running then
    record_lost_lease(job)
    fields.token, fields.recoveries = '', plus_one(job.recoveries)
  end
  if job.step and (request == 'later' or job.cancel_requested) then
    -- steps/lib/children.lua reads it from the record and passes it on. The change of state removes it.
    job.cancel_requested = request
    redis.call('HSET', record_key(job.id), 'cancel_requested', request)
  end
  change_state(job, 'cancelled', fields)
  count('cancelled')
  if was_running then
    wake_if_claimable(K)
  end
  return { 'ok', job.state }
end
