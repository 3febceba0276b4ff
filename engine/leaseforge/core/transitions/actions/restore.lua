-- restore: deleted -> the state before the deletion
--
-- The job gets its old place: its position in `ready`, its due time or the time of its end. A job that has not ended
-- takes its unique key again. If another live job holds that key, it stays deleted.
-- `restored_at` protects it from a purge that was counted while it was deleted.
--
-- keys guard, counts, ready, running, scheduled, retrying, completed, cancelled, dead, deleted, groups, wake
-- ARGV[1] id        text the job
-- ARGV[2] action_id text id of the operator's action; a repeated id returns already_done
-- returns answer (ok, already_done, not_found, conflict), the job's state, the job that holds its unique key
-- flags allow-oom
-- uses queue
local RESTORABLE = { ready = true, scheduled = true, retrying = true, completed = true, cancelled = true, dead = true }

local function restore(K, A)
  check_sets(K)
  local job = load_job(A.id)
  if not job then
    return { 'not_found', '', '' }
  end
  if job.state ~= 'deleted' then
    return { job.last_op == A.action_id and 'already_done' or 'conflict', job.state, '' }
  end
  if not RESTORABLE[job.was] then
    return { 'conflict', job.state, '' }
  end
  local holder = not ENDED[job.was] and job.unique_key and unique_holder(job.id, job.unique_key)
  if holder then
    return { 'conflict', job.state, holder }
  end
  -- The key of a held job may have a free slot by now. The next claim decides.
  local to = job.waits == 'key' and 'ready' or job.was
  local fields = { last_op = A.action_id, restored_at = NOW_TEXT, was = false, due = false, deleted_at = false,
    deleted_by = false, ready_at = job.ready_at or false, finished_at = job.finished_at or false,
    waits = to == 'scheduled' and job.waits }
  if to == 'dead' then
    fields.fp = restore_group(K, job.id, job)
  end
  change_state(job, to, fields, text(int_or_zero(job.due or job.finished_at)))
  count('restored')
  wake_if_claimable(K)
  return { 'ok', to, '' }
end
