-- reprioritise: changes the priority of a ready, scheduled or retrying job
--
-- The job keeps its sequence and its due time. One that waits for its key becomes ready, so that the next claim sorts it
-- among the other jobs of its key.
--
-- keys guard, ready, running, scheduled, wake
-- ARGV[1] id        text the job
-- ARGV[2] action_id text id of the operator's action; a repeated id returns already_done
-- ARGV[3] priority  int  the new priority
-- returns answer (ok, already_done, not_found, conflict), the job's state
-- flags allow-oom
-- uses waiting
local function reprioritise(K, A)
  local job, reply = load_waiting_job(K, A.id, A.action_id)
  if not job then
    return reply
  end
  if job.state == 'ready' or job.waits == 'key' then
    change_state(job, 'ready', { priority = A.priority, last_op = A.action_id, ready_at = job.ready_at })
    wake_if_claimable(K)
  else
    update_job(job, { priority = A.priority, last_op = A.action_id })
  end
  return { 'ok', job.state }
end
