-- promote_job: scheduled | retrying -> ready
--
-- An operator runs a waiting job now. It goes behind the jobs that are already ready at its priority.
-- Keys take turns, and their limits still apply: see lib/fairness.lua.
--
-- keys guard, meta, counts, ready, running, scheduled, retrying, wake
-- ARGV[1] id        text the job
-- ARGV[2] action_id text id of the operator's action; a repeated id returns already_done
-- returns answer (ok, already_done, not_found, conflict), the job's state, empty; traced transitions, if any
-- flags allow-oom
-- uses queue, waiting
local function promote_job(K, A)
  local job, reply = load_waiting_job(K, A.id, A.action_id)
  if not job then
    return reply
  end
  local from = job.state
  if from == 'ready' then
    return { 'conflict', from }
  end
  local seq = redis.call('HINCRBY', K.meta, 'seq', 1)
  local place = job.waits == 'key' and int_or_zero(job.seq) or take_turn_again(K, read_meta(), A.id, seq, job)
  change_state(job, 'ready', { seq = text(place), last_op = A.action_id })
  trace_transition(from, A.id, job.traceparent, job.attempts)
  count('promoted')
  wake_if_claimable(K)
  return { 'ok', 'ready', '', traced_transitions }
end
