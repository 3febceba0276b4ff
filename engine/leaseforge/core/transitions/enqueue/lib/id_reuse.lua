-- A new job with a token in `last_op` replaces an ended job that has its id. The Celery adapter needs this for `task_id`.
-- uses state, counters

-- Returns the answer for such a job if a record has its id: created, duplicate or refused.
local function answer_reused_id(id, job_type, payload, token)
  local key = record_key(id)
  local state, last_op, stored_type, small_payload = unpack(
    ignore_damage(redis.pcall('HMGET', key, 'state', 'last_op', 'type', 'payload')))
  if last_op == token then
    -- The client repeats its call after a lost reply.
    return 'duplicate'
  elseif ENDED[state] then
    return 'created'
  end
  local is_same_call = stored_type == job_type and (small_payload or redis.pcall('GET', key .. ':in')) == payload
  return state == 'ready' and is_same_call and 'duplicate' or 'refused'
end

-- Takes the replaced job out of its set and its error group.
-- `leave_state` would add the code of all resources to the script, and so slow down every job with an option.
local function leave_ended_state(id)
  local state, group = unpack(redis.call('HMGET', record_key(id), 'state', 'fp'))
  if state ~= 'deleted' then
    leave_set({ id = id, state = state, fp = group })
    count('deleted')
  end
end
