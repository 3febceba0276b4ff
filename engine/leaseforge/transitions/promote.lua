-- promote: scheduled | retrying -> ready
--
-- Moves up to `limit` due jobs, earliest first. Each goes behind the jobs that are already ready at its priority.
-- Keys take turns, and a job that was held for its key keeps its place: see lib/fairness.lua.
--
-- KEYS[1] guard     none never exists, see lib/queue.lua
-- KEYS[2] meta      hash settings, last sequence, next fencing number, sweep times
-- KEYS[3] counts    hash totals of all transitions
-- KEYS[4] ready     zset claimable jobs
-- KEYS[5] running   zset id -> lease expiry
-- KEYS[6] scheduled zset id -> due time
-- KEYS[7] retrying  zset id -> due time
-- KEYS[8] dead      zset id -> end time
-- KEYS[9] groups    hash error groups: key -> last seen
-- KEYS[10] wake      list one token at most, wakes one idle worker
-- ARGV[1] limit int maximum number of jobs, 1 to 200
-- returns number of jobs promoted
-- flags allow-oom
-- uses queue

local function promote_due(K, due, limit)
  table.sort(due, function(a, b)
    return a.at < b.at or (a.at == b.at and a.id < b.id)
  end)

  local moving, corrupt, leaving = {}, {}, { scheduled = {}, retrying = {} }
  for i = 1, math.min(limit, #due) do
    local job = due[i]
    local values, fault = read_record(job.id, 'priority', 'rev', 'traceparent', 'attempts', 'type', 'waits', 'key',
      'seq')
    table.insert(leaving[job.state], job.id)
    if not values then
      corrupt[#corrupt + 1] = { job.id, fault }
    elseif values[1] ~= job.state then
      count('dropped')
    else
      job.values = values
      moving[#moving + 1] = job
    end
  end

  local seq = redis.call('HINCRBY', K.meta, 'seq', #moving) - #moving
  local entries = {}
  for i, job in ipairs(moving) do
    local place = job.values[7] and leave_key(job.id) and int_or_zero(job.values[9])
      or take_turn(K, read_meta(), job.id, seq + i, job.values[2], job.values[8])
    entries[#entries + 1] = ready_score(job.values[2])
    entries[#entries + 1] = ready_member(place, job.id)
    redis.call('HSET', record_key(job.id), 'state', 'ready', 'seq', text(place), 'ready_at', NOW_TEXT,
      'rev', text(int_or_zero(job.values[3]) + 1))
    if job.values[7] then
      redis.call('HDEL', record_key(job.id), 'waits')
    end
    count_state(job.values[6], job.state, 'ready')
    trace_transition(job.state, job.id, job.values[4], job.values[5])
  end
  for state, ids in pairs(leaving) do
    if #ids > 0 then
      redis.call('ZREM', K[state], unpack(ids))
    end
  end
  for _, fault in ipairs(corrupt) do
    quarantine(K, fault[1], fault[2])
  end
  if #moving > 0 then
    redis.call('ZADD', K.ready, unpack(entries))
    count('promoted', #moving)
    wake_if_claimable(K)
  end
  return #moving
end

local function promote(K, A)
  check_sets(K)
  local due = {}
  for _, state in ipairs({ 'scheduled', 'retrying' }) do
    local found = redis.call('ZRANGE', K[state], '-inf', NOW_TEXT, 'BYSCORE', 'LIMIT', '0', A[1], 'WITHSCORES')
    for i = 1, #found, 2 do
      due[#due + 1] = { id = found[i], at = tonumber(found[i + 1]), state = state }
    end
  end
  return #due > 0 and promote_due(K, due, tonumber(A[1])) or 0
end
