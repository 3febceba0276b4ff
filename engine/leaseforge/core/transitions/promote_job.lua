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
-- uses queue
local function promote_job(K, A)
  check_sets(K)
  local id, action_id = A[1], A[2]
  local values = read_record(id, 'last_op', 'priority', 'rev', 'traceparent', 'attempts', 'type', 'key', 'seq')
  if not values then
    return { 'not_found', '' }
  end
  local state = values[1]
  if values[2] == action_id then
    return { 'already_done', state }
  end
  if state ~= 'scheduled' and state ~= 'retrying' then
    return { 'conflict', state }
  end
  local seq = redis.call('HINCRBY', K.meta, 'seq', 1)
  seq = values[8] and leave_key(id) and int_or_zero(values[9]) or take_turn(K, read_meta(), id, seq, values[3], values[8])
  redis.call('ZREM', K[state], id)
  redis.call('HSET', record_key(id), 'state', 'ready', 'seq', text(seq), 'ready_at', text(NOW), 'last_op', action_id,
    'rev', plus_one(values[4]))
  redis.call('ZADD', K.ready, ready_score(values[3]), ready_member(seq, id))
  redis.call('HDEL', record_key(id), 'waits')
  changed(id)
  count_state(values[7], state, 'ready')
  trace_transition(state, id, values[5], values[6])
  count('promoted')
  wake_if_claimable(K)
  return { 'ok', 'ready', '', moves }
end
