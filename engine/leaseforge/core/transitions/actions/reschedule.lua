-- reschedule: ready | scheduled | retrying -> scheduled
--
-- Gives a job a new due time, earlier or later. It keeps its attempts, and its unique key counts from that time. A job
-- that waits for its batch is refused.
--
-- keys guard, ready, scheduled, retrying
-- ARGV[1] id        text the job
-- ARGV[2] action_id text id of the operator's action; a repeated id returns already_done
-- ARGV[3] at_ms     int  the due time, or 0
-- ARGV[4] delay_ms  int  the job is due after this delay at the earliest
-- returns answer (ok, already_done, not_found, conflict), the job's state
-- flags allow-oom
-- uses waiting
local function reschedule(K, A)
  local due = text(math.max(tonumber(A.at_ms), NOW + tonumber(A.delay_ms)))
  local job, reply = load_waiting_job(K, A.id, A.action_id)
  if not job then
    return reply
  end
  if job.waits == 'batch' then
    return { 'conflict', WAITS_FOR_BATCH }
  end
  change_state(job, 'scheduled', { scheduled_at = due, last_op = A.action_id }, due)
  if job.unique_key and redis.pcall('GET', PREFIX .. 'unique:' .. job.unique_key) == A.id then
    take_unique(A.id, job.unique_key, job.unique_ttl, due)
  end
  return { 'ok', 'scheduled' }
end
