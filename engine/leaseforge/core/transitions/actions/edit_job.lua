-- edit_job: retrying | held -> ready, and ready -> ready, with another payload
--
-- An operator mends a job that waits for a retry, and it runs at once. A ready or held job waits for one if it has
-- failed. The job keeps its place in its line, its failures, its steps and its expiry.
-- An ordered job is marked as `edited` until an attempt accepts the payload, so that a typo does not free its key.
--
-- It is refused if its payload is no longer the one that the operator has seen, for example after a `Continue`.
-- `rev` cannot show that: it rises with each retry.
--
-- keys guard, meta, counts, ready, running, scheduled, retrying, wake
-- ARGV[1] id        text  the job
-- ARGV[2] action_id text  id of the operator's action; a repeated id returns already_done
-- ARGV[3] seen      text  SHA-1 of the payload that is replaced
-- ARGV[4] payload   bytes the new payload
-- ARGV[5] search    text  JSON list of the search tags of the new payload, or empty
-- returns answer (ok, already_done, not_found, conflict), the job's state, empty; traced transitions, if any
-- flags allow-oom
-- uses queue, waiting, replay, promote_job

-- `waits_for_retry` in model/jobs.py has the same rule.
local function waits_for_retry(job)
  local has_failed = int_or_zero(job.failures) + int_or_zero(job.recoveries) > 0
  return job.state == 'retrying' or (has_failed and (job.state == 'ready' or job.waits == 'key'))
end

local function edit_job(K, A)
  local job, reply = load_waiting_job(K, A.id, A.action_id)
  if not job then
    return reply
  end
  if not waits_for_retry(job) then
    return { 'conflict', 'not waiting for a retry' }
  end
  if redis.sha1hex(read_payload(A.id) or '') ~= A.seen then
    return { 'conflict', 'waiting with a newer payload' }
  end
  if job.state == 'ready' then
    update_job(job, { last_op = A.action_id })
    reply = { 'ok', job.state }
  else
    reply = promote_job(K, { id = A.id, action_id = A.action_id })
  end
  edit_payload(A.id, A.payload, A.search)
  discard_stream(job)
  if job.order then
    redis.call('HSET', record_key(A.id), 'edited', '1')
  end
  return reply
end
