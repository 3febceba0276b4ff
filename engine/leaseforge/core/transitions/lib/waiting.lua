-- Functions for scripts that change a waiting job: one that is ready, scheduled or retrying.
-- uses queue

-- Returns a waiting job, or nil and the script's reply. `entry` is its member in the set of its state.
local function read_waiting(K, id, action_id)
  check_sets(K)
  local values = read_record(id, 'last_op', 'seq', 'rev', 'type', 'waits', 'holds')
  if not values then
    return nil, { 'not_found', '' }
  end
  local state, last_op, seq, rev, job_type, waits, holds = unpack(values)
  if last_op == action_id then
    return nil, { 'already_done', state }
  end
  if state ~= 'ready' and state ~= 'scheduled' and state ~= 'retrying' then
    return nil, { 'conflict', state }
  end
  return { state = state, seq = seq, type = job_type, waits = state == 'scheduled' and waits, holds = holds,
    next_rev = plus_one(rev), entry = state == 'ready' and ready_member(seq, id) or id }
end

-- Takes the place of the state in a conflict, because `scheduled` would not explain it.
local WAITS_FOR_BATCH = 'waiting for its batch'
