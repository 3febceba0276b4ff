-- delete: any state but running -> deleted; running without a lease -> deleted; with `erase`, these and deleted -> gone
--
-- Never deletes a job that has a lease. A running job without one can only be deleted or requeued, because `recover`
-- searches by lease and does not find it.
--
-- keys guard, counts, ready, running, scheduled, retrying, completed, cancelled, dead, deleted
-- ARGV[1] id             text the job
-- ARGV[2] allowed_states text allowed states, separated by spaces; empty: all states
-- ARGV[3] action_id text id of the operator's action, stored as last_op
-- ARGV[4] user      text the user who deletes, or empty
-- ARGV[5] erase     int  1: keep nothing
-- returns answer (ok, not_found, conflict while it has a lease or is in another state), the state it had
-- flags allow-oom
-- uses queue, deletion
local function delete(K, A)
  check_sets(K)
  local id = A[1]
  local values = read_record(id, 'seq', 'fp', 'holds')
  if not values or (values[1] == 'deleted' and A[5] ~= '1') then
    return { 'not_found', '' }
  end
  local state = values[1]
  local allowed_states = A[2] or ''
  if state == 'running' and redis.call('ZSCORE', K.running, id) then
    return { 'conflict', state }
  end
  if allowed_states ~= '' and not string.find(' ' .. allowed_states .. ' ', ' ' .. state .. ' ', 1, true) then
    return { 'conflict', state }
  end
  local entry = state == 'ready' and ready_member(values[2], id) or id
  local due = (state == 'scheduled' or state == 'retrying') and redis.call('ZSCORE', K[state], id)
  if K[state] then
    redis.call('ZREM', K[state], entry)
  end
  if state == 'dead' then
    leave_group(id, values[3])
  end
  if values[4] then
    release_holds(id, state, 'deleted')
  end
  if discard(K, { id }, A[3], A[4], A[5]) == 1 and due then
    redis.call('HSET', record_key(id), 'due', due)
  end
  changed(id)
  if state ~= 'deleted' then
    count('deleted')
  end
  return { 'ok', state }
end
