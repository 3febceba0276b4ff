-- settle: running -> completed | retrying | dead | ready | cancelled
--
-- Ends up to 200 attempts. Each needs the token of its claim, so a worker that lost the lease can change nothing: it
-- gets fenced. A token that has settled its job already gets already_done. Both leave the job as it is.
--
-- complete   completed; the only outcome that stores follow-ups, and `keep_until` for trim.lua
-- fail       retrying, or dead when no attempts are left or the failure is permanent
-- snooze     retrying, without counting a failure
-- crash      retrying, or dead when the job lost too many leases and processes (lib/crash_budget.lua)
-- release    ready at its old place, without charge
-- cancelled  cancelled; a crash, a release, a snooze or a failure that would be retried leads there too if an operator
--            has cancelled the running job
--
-- Everything that may raise is read or checked before the first write, because Redis does not undo writes.
--
-- KEYS[1] guard     none never exists, see lib/queue.lua
-- KEYS[2] meta      hash settings, last sequence, next fencing number, sweep times
-- KEYS[3] counts    hash totals of all transitions
-- KEYS[4] types     hash job types that statistics count by name
-- KEYS[5] ready     zset claimable jobs
-- KEYS[6] running   zset id -> lease expiry
-- KEYS[7] scheduled zset id -> due time
-- KEYS[8] retrying  zset id -> due time
-- KEYS[9] completed zset id -> end time
-- KEYS[10] cancelled zset id -> end time
-- KEYS[11] dead      zset id -> end time
-- KEYS[12] groups    hash error groups: key -> last seen
-- KEYS[13] outbox    hash follow-ups for other queues
-- KEYS[14] wake      list one token at most, wakes one idle worker
-- ARGV[1...] id text | token text | outcome complete, fail, snooze, crash, release or cancelled | result bytes | detail msgpack map or empty | follow_ups packed jobs or empty
-- returns per job: the state it has now, or fenced, or already_done
-- flags allow-oom
-- uses queue, crash_budget, enqueue

-- Names of the outcomes in a job's history.
local ENDED_AS = { fail = 'failed', snooze = 'snoozed', crash = 'crashed', release = 'released', cancelled = 'cancelled' }

-- Ends one attempt that did not complete. Returns the new state and sets the fields that belong to it.
local function settle_unsuccessful(K, id, token, outcome, detail, set)
  local values = read_record(id, 'started_at', 'worker', 'attempts', 'failures', 'priority', 'seq', 'releases',
    'cancel_requested', 'type', 'recoveries')
  local state, group
  local failures = int_or_zero(values[5])
  if outcome == 'fail' then
    failures = failures + 1
    set('failures', text(failures))
    set('error_kind', detail.kind or '')
    set('error', detail.head or '')
    group = record_error(K, detail.group or 'unknown',
      { type = values[10], kind = detail.kind, message = detail.title, frame = detail.frame, release = detail.release })
    count('failed')
    count_type(K, 'failed', values[10])
  end
  if outcome == 'snooze' then
    count('snoozed')
  end
  if outcome == 'crash' then
    set('error_kind', detail.kind or '')
    set('error', detail.head or '')
    count('crashed')
    state = charge_crash(K, id, { recoveries = values[11], cancel_requested = values[9], type = values[10],
      priority = values[6], seq = values[7] }, int_or_zero(detail.max), int_or_zero(detail.delay), set)
  elseif outcome == 'fail' and (detail.permanent or ((detail.max or 0) > 0 and failures >= detail.max)) then
    state = 'dead'
    set('reason', detail.permanent or 'attempts_exhausted')
    set('finished_at', NOW_TEXT)
    set('fp', join_group(K, id, group))
    redis.call('ZADD', K.dead, NOW_TEXT, id)
    count('dead')
    count_type(K, 'dead', values[10])
  elseif outcome == 'cancelled' or values[9] == '1' then
    state = 'cancelled'
    set('finished_at', NOW_TEXT)
    redis.call('ZADD', K.cancelled, NOW_TEXT, id)
    count('cancelled')
  elseif outcome == 'fail' or outcome == 'snooze' then
    state = 'retrying'
    redis.call('ZADD', K.retrying, text(NOW + (detail.delay or 0)), id)
    if outcome == 'fail' then
      count('retried')
    end
  else
    -- release: with its old sequence the job returns to its old place.
    state = 'ready'
    set('ready_at', NOW_TEXT)
    set('releases', text(int_or_zero(values[8]) + 1))
    redis.call('ZADD', K.ready, ready_score(values[6]), ready_member(values[7], id))
    count('released')
  end
  add_to_history(id, { n = int_or_zero(values[4]), o = detail.outcome or ENDED_AS[outcome],
    w = values[3] or '', f = string.match(token, '^%d+'), s = tonumber(values[2]) or NOW, e = NOW,
    k = detail.kind or '', m = detail.message or '', t = detail.traceback or '', r = detail.release })
  return state
end

-- Unpacks the follow-ups of one job: strings with their lengths in front, first the queue, then the arguments of
-- enqueue. Those for this queue go to `own` and their parent to `parents`; those for other queues go to `outgoing`, as
-- fields and values of the outbox. Returns their number.
local function unpack_follow_ups(parent, packed, own, parents, outgoing)
  local at, fields, number = 1, {}, 0
  while at <= #packed do
    fields[#fields + 1], at = struct.unpack('>I4c0', packed, at)
    if #fields == 7 then
      if fields[1] == '' then
        for i = 2, 7 do
          own[#own + 1] = fields[i]
        end
        parents[#parents + 1] = parent
      else
        local entry = struct.pack('>I4c0', #parent, parent)
        for i = 1, 7 do
          entry = entry .. struct.pack('>I4c0', #fields[i], fields[i])
        end
        outgoing[#outgoing + 1] = fields[2]
        outgoing[#outgoing + 1] = entry
      end
      fields, number = {}, number + 1
    end
  end
  return number
end

-- Ends one attempt that completed. `values` holds the record fields that `settle` has read.
local function complete(key, values, token, result, detail)
  if detail and detail.keep then
    redis.call('HSET', key, 'keep_until', text(NOW + int_or_zero(detail.keep)))
  end
  if values.follow_ups then
    -- Added up, because a job that is requeued keeps its earlier follow-ups.
    ignore_damage(redis.pcall('HINCRBY', key, 'follow_ups', values.follow_ups))
  end
  if result ~= '' then
    redis.call('SET', key .. ':out', result)
  end
  redis.call('HSET', key, 'settled', token, 'rev', text(int_or_zero(values[4]) + 1), 'finished_at', NOW_TEXT,
    'state', 'completed')
end

-- Ends one attempt with any other outcome and returns the new state.
local function end_otherwise(K, id, key, values, token, outcome, detail)
  local fields = { 'settled', token, 'rev', text(int_or_zero(values[4]) + 1) }
  local function set(name, value)
    fields[#fields + 1] = name
    fields[#fields + 1] = value
  end
  local state = settle_unsuccessful(K, id, token, outcome, detail, set)
  set('state', state)
  redis.call('HSET', key, unpack(fields))
  return state
end

local function settle(K, A)
  check_sets(K)
  local replies, seen = {}, {}
  -- One entry per accepted attempt: its position in A, its record's fields and its error details.
  local places, records, details = {}, {}, {}
  local follow_ups, parents, outgoing = {}, {}, {}
  for i = 1, #A, 6 do
    local id, token = A[i], A[i + 1]
    local values = read_record(id, 'token', 'started_at', 'rev', 'type', 'cancel_requested', 'holds')
    local n = #replies + 1
    if seen[id] or not values or values[1] ~= 'running' or values[2] ~= token then
      if seen[id] == token or (values and redis.call('HGET', record_key(id), 'settled') == token) then
        replies[n] = 'already_done'
      else
        replies[n] = 'fenced'
        count('fenced')
      end
    else
      seen[id] = token
      replies[n] = 'completed'
      local m = #places + 1
      places[m], records[m] = i, values
      if A[i + 4] ~= '' then
        details[m] = cmsgpack.unpack(A[i + 4])
      end
      if A[i + 2] == 'complete' and A[i + 5] ~= '' then
        values.follow_ups = unpack_follow_ups(id, A[i + 5], follow_ups, parents, outgoing)
      end
    end
  end
  if #follow_ups > 0 then
    check_enqueue(K, follow_ups)
  end
  for i = 1, #outgoing, 2 do
    -- A member of a batch counts as open in this queue while it is in the outbox.
    local batch = batch_of_outgoing(outgoing[i + 1])
    if redis.call('HSETNX', K.outbox, outgoing[i], outgoing[i + 1]) == 1 and batch then
      count_member(batch, nil, 'open')
    end
  end

  local leaving, completed, types = {}, {}, {}
  for m, at in ipairs(places) do
    local id, token, key, values = A[at], A[at + 1], record_key(A[at]), records[m]
    local state = 'completed'
    leaving[m] = id
    changed(id)
    count_duration(K, 'run', NOW - (tonumber(values[3]) or NOW), values[5])
    if A[at + 2] == 'complete' then
      complete(key, values, token, A[at + 3], details[m])
      completed[#completed + 1] = NOW_TEXT
      completed[#completed + 1] = id
      local job_type = values[5] or 'unknown'
      types[job_type] = (types[job_type] or 0) + 1
    else
      state = end_otherwise(K, id, key, values, token, A[at + 2], details[m] or {})
      replies[(at + 5) / 6] = state
    end
    count_state(values[5], 'running', state)
    if values[7] then
      release_holds(id, 'running', state)
    end
    if values[6] then
      redis.call('HDEL', key, 'cancel_requested')
    end
  end
  if #leaving > 0 then
    redis.call('ZREM', K.running, unpack(leaving))
  end
  if #completed > 0 then
    redis.call('ZADD', K.completed, unpack(completed))
    count('completed', #completed / 2)
    for job_type, n in pairs(types) do
      count_type(K, 'completed', job_type, n)
    end
  end
  if #follow_ups > 0 then
    are_follow_ups = true
    local stored = enqueue(K, follow_ups)
    for i, parent in ipairs(parents) do
      if stored[2 * i] == 'refused' then
        refuse_follow_up(parent, 'follow-up ' .. follow_ups[6 * i - 5] .. ' refused: its idempotency key was used for another job')
      end
    end
  end
  if #leaving > 0 then
    wake_if_claimable(K)
  end
  return replies
end
