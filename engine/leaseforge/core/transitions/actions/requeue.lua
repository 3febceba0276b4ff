-- requeue: completed | cancelled | dead -> ready; running without a lease -> ready
--
-- An operator runs an ended job again. Its result is deleted. A running job without a lease can be requeued too,
-- because `recover` searches by lease and does not find it.
--
-- keys guard, meta, counts, ready, running, completed, cancelled, dead, wake
-- ARGV[1] id        text the job
-- ARGV[2] action_id text id of the operator's action; a repeated id returns already_done
-- ARGV[3] from_step text #number or =name of the first step to run again, or empty
-- returns answer (ok, already_done, not_found, conflict, refused), the job's state, holder of its unique key or empty; traced transitions, if any
-- flags allow-oom
-- uses queue, replay
local function requeue(K, A)
  check_sets(K)
  local may_replay = { completed = true, cancelled = true, dead = true }
  may_replay.running = not redis.call('ZSCORE', K.running, A.id)
  return replay(K, A.id, A.action_id, may_replay, A.from_step)
end
