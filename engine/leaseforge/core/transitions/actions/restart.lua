-- restart: running -> ready | cancelled
--
-- Ends a lease for an operator. The token becomes void, so the old worker is fenced and stops the attempt when it next
-- renews the lease. The job returns to its old place. This counts as a release, not as a failure or a lost lease.
-- A job that an operator has cancelled becomes cancelled.
--
-- keys guard, counts, ready, running, cancelled, wake
-- ARGV[1] id        text the job
-- ARGV[2] action_id text id of the operator's action; a repeated id returns already_done
-- ARGV[3] attempt   int  the attempt to end; 0: any. A later attempt is a conflict
-- returns answer (ok, already_done, not_found, conflict), the job's state
-- flags allow-oom
-- uses queue
local function restart(K, A)
  check_sets(K)
  local job, attempt = load_job(A.id), tonumber(A.attempt)
  if not job then
    return { 'not_found', '' }
  end
  if job.last_op == A.action_id then
    return { 'already_done', job.state }
  end
  if job.state ~= 'running' or (attempt > 0 and attempt ~= int_or_zero(job.attempts)) then
    return { 'conflict', job.state }
  end
  add_to_history(job, { o = 'restarted' })
  if job.cancel_requested then
    change_state(job, 'cancelled', { token = '', last_op = A.action_id })
    count('cancelled')
  else
    change_state(job, 'ready', { token = '', last_op = A.action_id, releases = plus_one(job.releases) })
    count('released')
  end
  wake_if_claimable(K)
  return { 'ok', job.state }
end
