-- delete: any state but running -> deleted; running without a lease -> deleted; with `erase`, these and deleted -> gone
--
-- Never deletes a job that has a lease. A running job without one can only be deleted or requeued, because `recover`
-- searches by lease and does not find it. If a job has pages of children to cancel, the caller does them first.
--
-- keys guard, counts, ready, running, scheduled, retrying, completed, cancelled, dead, deleted
-- ARGV[1] id             text the job
-- ARGV[2] allowed_states text allowed states, separated by spaces; empty: all states
-- ARGV[3] action_id text id of the operator's action, stored as last_op
-- ARGV[4] user      text the user who deletes, or empty
-- ARGV[5] erase     int  1: keep nothing
-- returns answer (ok, not_found, conflict while it has a lease or is in another state), the state it had, or `cancelling` for a conflict with such pages
-- flags allow-oom
-- uses queue, deletion
local function delete(K, A)
  check_sets(K)
  local job = load_job(A.id)
  if not job or (job.state == 'deleted' and A.erase ~= '1') then
    return { 'not_found', '' }
  end
  local from = job.state
  if (from == 'running' and redis.call('ZSCORE', K.running, A.id)) or not is_in_state(job, A.allowed_states) then
    return { 'conflict', from }
  end
  if is_cancelling_children(A.id) then
    return { 'conflict', 'cancelling' }
  end
  local due = (from == 'scheduled' or from == 'retrying') and redis.call('ZSCORE', K[from], A.id)
  if discard(job, A.action_id, A.user, A.erase) and due then
    redis.call('HSET', record_key(A.id), 'due', due)
  end
  if from ~= 'deleted' then
    count('deleted')
  end
  return { 'ok', from }
end
