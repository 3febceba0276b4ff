-- cancel: ready | scheduled | retrying -> cancelled; running -> running, marked as cancelled
--
-- A running job stays running until its worker settles it. The worker learns of the request when it next renews the
-- lease. If the job completes or fails for good before that, this result stands.
--
-- keys guard, counts, ready, scheduled, retrying, cancelled
-- ARGV[1] id             text the job
-- ARGV[2] action_id      text id of the operator's action; a repeated id returns already_done
-- ARGV[3] allowed_states text allowed states, separated by spaces; empty: all states
-- returns answer (ok, already_done, not_found, conflict), the job's state
-- flags allow-oom
-- uses queue
local function cancel(K, A)
  check_sets(K)
  local id, action_id = A[1], A[2]
  local values = read_record(id, 'last_op', 'seq', 'rev', 'holds', 'cancel_requested', 'type')
  if not values then
    return { 'not_found', '' }
  end
  local state = values[1]
  if values[2] == action_id then
    return { 'already_done', state }
  end
  local allowed_states = A[3] or ''
  if allowed_states ~= '' and not string.find(' ' .. allowed_states .. ' ', ' ' .. state .. ' ', 1, true) then
    return { 'conflict', state }
  end
  local key = record_key(id)
  local rev = plus_one(values[4])
  if state == 'running' then
    changed(id)
    redis.call('HSET', key, 'cancel_requested', '1', 'last_op', action_id, 'rev', rev)
    return { 'ok', state }
  end
  if ENDED[state] then
    return { 'conflict', state }
  end
  changed(id)
  redis.call('ZREM', K[state], state == 'ready' and ready_member(values[3], id) or id)
  redis.call('HSET', key, 'state', 'cancelled', 'finished_at', text(NOW), 'last_op', action_id, 'rev', rev)
  redis.call('ZADD', K.cancelled, NOW, id)
  if values[5] then
    release_holds(id, state, 'cancelled')
  end
  count_state(values[7], state, 'cancelled')
  count('cancelled')
  return { 'ok', 'cancelled' }
end
