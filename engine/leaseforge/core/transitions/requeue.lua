-- requeue: completed | cancelled | dead -> ready; running without a lease -> ready
--
-- An operator runs an ended job again. Its result is deleted. A running job without a lease can be requeued too,
-- because `recover` searches by lease and does not find it.
--
-- KEYS[1] guard     none never exists, see lib/queue.lua
-- KEYS[2] meta      hash settings, last sequence, next fencing number, sweep times
-- KEYS[3] counts    hash totals of all transitions
-- KEYS[4] ready     zset claimable jobs
-- KEYS[5] running   zset id -> lease expiry
-- KEYS[6] completed zset id -> end time
-- KEYS[7] cancelled zset id -> end time
-- KEYS[8] dead      zset id -> end time
-- KEYS[9] wake      list one token at most, wakes one idle worker
-- ARGV[1] id        text the job
-- ARGV[2] action_id text id of the operator's action; a repeated id returns already_done
-- returns answer (ok, already_done, not_found, conflict), the job's state, holder of its unique key or empty; traced transitions, if any
-- flags allow-oom
-- uses queue, replay
local function requeue(K, A)
  check_sets(K)
  local may_replay = { completed = true, cancelled = true, dead = true }
  may_replay.running = not redis.call('ZSCORE', K.running, A[1])
  return replay(K, A[1], A[2], may_replay, nil)
end
