-- Decides whether a new job is created, is a duplicate, or is refused.
-- uses queue, debounce, id_reuse, repeats, reserved_ids
local NO_FIELDS = {}

-- Set by `settle`. A full journal refuses new jobs, but not follow-ups: they belong to a job that ends.
local are_follow_ups = false

local function is_journal_full()
  local _, when_full, limit = journal_setting()
  return when_full == 'refuse' and not are_follow_ups and redis.call('XLEN', PREFIX .. 'changes') >= limit
end

-- Returns the answer for a job and the id that it names. `seen_in_call` holds the ids, idempotency keys and unique keys
-- of the jobs that this call creates. A third value is true if the request debounces the named job.
local function find_duplicate(id, job_type, payload, extra, seen_in_call)
  local exists = redis.call('EXISTS', record_key(id)) == 1
  local holder = extra.unique and (seen_in_call['unique:' .. extra.unique] or unique_holder(id, extra.unique))
  -- A moved job was accepted before, so only its idempotency key may make it a duplicate.
  if extra.spare_id and id ~= extra.spare_id and (exists or seen_in_call[id]) then
    return find_duplicate(extra.spare_id, job_type, payload, extra, seen_in_call)
  end
  if extra.spare_id and holder then
    extra.unique, holder = nil, nil
  end
  if seen_in_call[id] then
    return extra.last_op and 'refused' or 'duplicate', id
  end
  if exists and redis.pcall('HGET', record_key(id), 'state') ~= 'deleted' then
    local answer = extra.last_op and answer_reused_id(id, job_type, payload, extra.last_op) or 'duplicate'
    if answer ~= 'created' then
      return answer, id
    end
  end
  if extra.idem_mark then
    extra.idem = choose_idem(extra)
  end
  local used = extra.idem
    and (seen_in_call['idem:' .. extra.idem] or redis.call('GET', PREFIX .. 'idem:' .. extra.idem))
  if used then
    return is_repeat(extra, string.sub(used, 1, HASH_LENGTH), seen_in_call) and 'duplicate' or 'refused',
      string.sub(used, HASH_LENGTH + 2)
  end
  local earlier = extra.debounce_for and find_request(id, seen_in_call)
  if earlier then
    return 'duplicate', earlier
  end
  if extra.shared_id then
    id = choose_shared_id(id, extra, seen_in_call)
  end
  if extra.debounce_for then
    holder = choose_debounced(id, job_type, extra, holder, seen_in_call)
  elseif holder then
    return 'duplicate', holder
  end
  if extra.idem then
    seen_in_call['idem:' .. extra.idem] = extra.body .. ' ' .. (holder or id)
    seen_in_call['idem:' .. extra.idem .. ':sorted'] = extra.body_sorted
  end
  if holder then
    return 'duplicate', holder, true
  end
  if extra.unique and deadline_of(extra.expires_at) > NOW then
    seen_in_call['unique:' .. extra.unique] = id
  end
  return 'created', id
end
