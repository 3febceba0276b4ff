-- promote: scheduled | retrying -> ready
--
-- Moves up to `limit` due jobs, earliest first. Each goes behind the jobs that are already ready at its priority.
-- Keys take turns, and a job that was held for its key keeps its place: see lib/fairness.lua.
-- A held job that is not the first of its line stays held.
--
-- keys guard, meta, counts, ready, running, scheduled, retrying, dead, groups, wake
-- ARGV[1] limit int maximum number of jobs, 1 to 200
-- returns number of jobs promoted
-- flags allow-oom
-- uses queue

-- Returns the first `limit` due jobs of both sets: their ids, and the state of each.
local function merge_due(K, limit)
  local scheduled = redis.call('ZRANGE', K.scheduled, '-inf', NOW_TEXT, 'BYSCORE', 'LIMIT', '0', limit, 'WITHSCORES')
  local retrying = redis.call('ZRANGE', K.retrying, '-inf', NOW_TEXT, 'BYSCORE', 'LIMIT', '0', limit, 'WITHSCORES')
  local ids, states, s, r = {}, {}, 1, 1
  for i = 1, math.min(tonumber(limit), (#scheduled + #retrying) / 2) do
    local scheduled_at, retry_at = tonumber(scheduled[s + 1]) or math.huge, tonumber(retrying[r + 1]) or math.huge
    if scheduled_at < retry_at or (scheduled_at == retry_at and scheduled[s] < retrying[r]) then
      ids[i], states[i], s = scheduled[s], 'scheduled', s + 2
    else
      ids[i], states[i], r = retrying[r], 'retrying', r + 2
    end
  end
  return ids, states
end

-- `only` names the set with due jobs, unless both have some.
local function promote_due(K, only, limit)
  local ids, states
  if only then
    ids = redis.call('ZRANGE', K[only], '-inf', NOW_TEXT, 'BYSCORE', 'LIMIT', '0', limit)
  else
    ids, states = merge_due(K, limit)
  end
  -- Raises before the first write if the sequence is damaged.
  local seq, settings = redis.call('HINCRBY', K.meta, 'seq', '0'), read_meta()
  local n, entries, corrupt, leaving = 0, {}, {}, { scheduled = 0, retrying = 0 }
  for i = 1, #ids do
    local id, state = ids[i], only or states[i]
    local values, fault = read_record(id, 'priority', 'rev', 'type', 'traceparent', 'waits', 'key', 'order')
    leaving[state] = leaving[state] + 1
    if not values then
      corrupt[#corrupt + 1] = { id, fault }
    elseif values[1] ~= state then
      count('dropped')
    elseif settings.ordered and values[6] == 'key' and state == 'scheduled' and extend_hold(K, id) then
      leaving[state] = leaving[state] - 1
    else
      local record = record_key(id)
      local _, priority, rev, job_type, traceparent, waits, key, order = unpack(values)
      n = n + 1
      local place = waits and leave_key(id) and int_or_zero(redis.call('HGET', record, 'seq'))
        or take_turn_again(K, settings, id, seq + n, { priority = priority, key = key, order = order })
      entries[2 * n - 1] = ready_member(place, id)
      entries[2 * n] = ready_score(priority)
      redis.call('HSET', record, 'state', 'ready', 'seq', text(place), 'ready_at', NOW_TEXT, 'rev', plus_one(rev))
      if waits then
        redis.call('HDEL', record, 'waits')
      end
      count_state(job_type, state, 'ready')
      if traceparent then
        trace_transition(state, id, traceparent, redis.call('HGET', record, 'attempts'))
      end
    end
  end
  if n > 0 then
    -- Last job first, because Redis searches a small set from its start for the place of each entry.
    for i = 1, n do
      entries[i], entries[2 * n + 1 - i] = entries[2 * n + 1 - i], entries[i]
    end
    redis.call('ZADD', K.ready, unpack(entries))
    redis.call('HSET', K.meta, 'seq', text(seq + n))
    count('promoted', n)
  end
  for state, number in pairs(leaving) do
    if number > 0 then
      redis.call('ZREMRANGEBYRANK', K[state], '0', text(number - 1))
    end
  end
  for _, fault in ipairs(corrupt) do
    quarantine(K, fault[1], fault[2])
  end
  if settings.paused_keys then
    hold_paused_jobs(K, settings, entries, 2)
  end
  if n > 0 then
    wake_if_claimable(K)
  end
  return n
end

local function promote(K, A)
  check_sets(K)
  local has_scheduled = redis.call('ZCOUNT', K.scheduled, '-inf', NOW_TEXT) > 0
  local has_retrying = redis.call('ZCOUNT', K.retrying, '-inf', NOW_TEXT) > 0
  if not has_scheduled and not has_retrying then
    return 0
  end
  return promote_due(K, (not has_retrying and 'scheduled') or (not has_scheduled and 'retrying'), A.limit)
end
