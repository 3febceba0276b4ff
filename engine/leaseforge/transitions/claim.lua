-- claim: ready -> running | scheduled
--
-- Claims up to `want` jobs, highest priority first, then oldest first. Each gets a lease and a new fencing token. A
-- claim never exceeds the queue's limits for running jobs and for claims per second.
--
-- A job whose key has no free slot is held in `scheduled` until a slot is free: see lib/fairness.lua.
--
-- A worker numbers its claims. If a reply was lost, it sends the same number again: no new job is claimed. It gets the
-- jobs of the first try that still run under their tokens, with new leases. An older number claims nothing.
--
-- An entry in ready that does not match its job is removed. A job that cannot be read becomes dead.
--
-- KEYS[1] guard   none never exists, see lib/queue.lua
-- KEYS[2] meta    hash settings, last sequence, next fencing number, sweep times
-- KEYS[3] counts  hash totals of all transitions
-- KEYS[4] types   hash job types that statistics count by name
-- KEYS[5] ready   zset claimable jobs
-- KEYS[6] running zset id -> lease expiry
-- KEYS[7] dead    zset id -> end time
-- KEYS[8] groups  hash error groups: key -> last seen
-- KEYS[9] wake    list one token at most, wakes one idle worker
-- KEYS[10] claim   string this run's last claim: number, ids, tokens
-- KEYS[11] scheduled zset id -> due time
-- ARGV[1] run_id   text  the worker's run id
-- ARGV[2] number   int   the exchange's number within the run and queue
-- ARGV[3] lease_ms int   length of the lease
-- ARGV[4] want     int   maximum number of jobs, 0 to 200
-- returns status (ok, empty, paused, already_done), ms until the rate limit allows a claim or nil, 1 if more can be claimed, jobs
-- Each job is id, token, attempt, payload, type, created_at, ready_at, then names and values of its optional fields.
-- flags allow-oom
-- uses queue

-- A claim stops before its payloads exceed this size.
local CLAIM_BYTES = 4194304
-- It stops looking behind held jobs after this many entries. The next claim continues.
local CLAIM_ENTRIES = 400

-- `read_job` puts the fields that every job has at fixed positions of a table. Optional fields follow as names and
-- values.
local STATE, TOKEN, ATTEMPTS, SIZE, TYPE, READY_AT, SEQ, REV = 1, 2, 3, 4, 5, 7, 8, 9
local COLUMNS = { state = STATE, token = TOKEN, attempts = ATTEMPTS, size = SIZE, type = TYPE, created_at = 6,
  ready_at = READY_AT, seq = SEQ, rev = REV, key = 'key', key_limit = 'key_limit' }
local OPTIONAL_FIELDS = { content_type = true, failures = true, recoveries = true, replays = true, priority = true,
  options = true, tags = true, traceparent = true, tracestate = true, root = true, scheduled_at = true,
  batch = true, batch_queue = true, members = true }

-- Returns a job's fixed fields and its optional fields, or nil and the reason why the record cannot be read. HGETALL of
-- a short record is faster than HMGET of many fields.
local function read_job(key)
  local flat = redis.pcall('HGETALL', key)
  if flat.err then
    if string.find(flat.err, 'WRONGTYPE', 1, true) then
      return nil, 'record_of_wrong_type'
    end
    error(flat.err)
  end
  local job, optional = { false, false, false, false, false, false, false, false, false }, nil
  for i = 1, #flat, 2 do
    local column = COLUMNS[flat[i]]
    if column then
      job[column] = flat[i + 1]
    elseif OPTIONAL_FIELDS[flat[i]] then
      optional = optional or {}
      optional[#optional + 1] = flat[i]
      optional[#optional + 1] = flat[i + 1]
    end
  end
  if not job[STATE] then
    return nil, 'record_missing'
  end
  return job, optional
end

-- Turns the table from `read_job` into the reply for this job. It reuses the table, because a new one costs time.
local function to_reply(job, optional, id, token, attempt, payload)
  job[1], job[2], job[3], job[4], job[8], job[9] = id, token, attempt, payload, nil, nil
  for i = 1, optional and #optional or 0 do
    job[7 + i] = optional[i]
  end
  if job.key_limit then
    local last = 7 + (optional and #optional or 0)
    job[last + 1], job[last + 2] = 'key_limit', job.key_limit
  end
  return job
end

-- Answers a repeated claim: returns the jobs of the last claim that still run under their tokens, with new leases.
local function adopt(K, last, lease)
  local jobs, scores = {}, {}
  for i = 2, #last, 2 do
    local id, token = last[i], last[i + 1]
    local job, optional = read_job(record_key(id))
    if job and job[STATE] == 'running' and job[TOKEN] == token then
      local payload = redis.call('MGET', record_key(id) .. ':in')[1]
      jobs[#jobs + 1] = to_reply(job, optional, id, token, job[ATTEMPTS] or '1', payload or '')
      scores[#scores + 1] = text(NOW + lease)
      scores[#scores + 1] = id
    end
  end
  if #scores > 0 then
    redis.call('ZADD', K.running, 'XX', unpack(scores))
  end
  -- The exchange that called this has settled and promoted jobs without waking a worker: see `wakes_later`.
  local more = redis.call('ZCARD', K.ready) > 0 and allowance(K, 1) > 0
  if more then
    wake(K)
  end
  return { 'already_done', false, more and 1 or 0, jobs }
end

local function claim(K, A)
  check_sets(K)
  local run_id, number, lease, want = A[1], A[2], tonumber(A[3]), tonumber(A[4])
  local counters = read_meta()
  if counters.fault then
    error(counters.fault)
  end
  if want > 0 then
    local last = redis.call('GET', K.claim)
    last = last and cmsgpack.unpack(last)
    if last and last[1] == number then
      return adopt(K, last, lease)
    end
    -- A late copy of an earlier request. No worker waits for its reply, so it must not claim jobs.
    if last and int_or_zero(last[1]) > int_or_zero(number) then
      return adopt(K, {}, lease)
    end
  end
  if counters.held then
    return_held_jobs(K, counters)
  end
  local allowed, paused, bucket, rate = allowance(K, want + 1)
  if paused then
    return { 'paused', false, 0, {} }
  end

  local limit = math.min(want, allowed)
  local entries = limit > 0 and redis.call('ZRANGE', K.ready, '0', text(limit - 1)) or {}
  local taken, extras, ids, keys, payload_keys, leaving, corrupt, bytes = {}, {}, {}, {}, {}, {}, {}, 0
  local used_slots, held_keys
  for position, entry in ipairs(entries) do
    local id = entry_id(entry)
    local key = record_key(id)
    local job, optional = read_job(key)
    if not job then
      leaving[#leaving + 1] = entry
      corrupt[#corrupt + 1] = { id, optional }
    elseif job[STATE] == 'ready' and not job[SEQ] then
      leaving[#leaving + 1] = entry
      corrupt[#corrupt + 1] = { id, 'sequence_missing' }
    elseif job[STATE] ~= 'ready' or ready_member(job[SEQ], id) ~= entry then
      leaving[#leaving + 1] = entry
      count('dropped')
    else
      local size = job[SIZE] and tonumber(job[SIZE]) or 16384
      if bytes + size > CLAIM_BYTES and #taken > 0 then
        break
      end
      leaving[#leaving + 1] = entry
      if job.key then
        used_slots, job.key_limit = used_slots or {}, key_limit_of(counters, job.key_limit)
      end
      if job.key and not take_slot(K, used_slots, id, job.key, job.key_limit) then
        hold_job(K, entry, job.key, job[TYPE])
        held_keys = held_keys or {}
        held_keys[job.key] = true
      else
        local n = #taken + 1
        bytes = bytes + size
        ids[n], taken[n], extras[n], keys[n], payload_keys[n] = id, job, optional, key, key .. ':in'
        if n == limit then
          break
        end
      end
    end
    if held_keys and position == #entries and position < CLAIM_ENTRIES then
      for i, further in ipairs(redis.call('ZRANGE', K.ready, position, position + 49)) do
        entries[position + i] = further
      end
    end
  end
  if held_keys then
    for key in pairs(held_keys) do
      count_held(key)
    end
  end
  local payloads = #taken > 0 and redis.call('MGET', unpack(payload_keys)) or {}

  -- Fencing numbers must rise even if Redis lost its last writes in a restart, so they are at least the time in us.
  local fence = math.max(int_or_zero(counters.fence) + 1, NOW_US)
  local suffix, expiry = '.' .. run_id, text(NOW + lease)
  local jobs, scores, claimed = {}, {}, { number }
  for i, job in ipairs(taken) do
    local id = ids[i]
    if not payloads[i] then
      corrupt[#corrupt + 1] = { id, 'payload_missing' }
    else
      local token = text(fence) .. suffix
      local attempt = text(int_or_zero(job[ATTEMPTS]) + 1)
      local n = #jobs + 1
      fence = fence + 1
      redis.call('HSET', keys[i], 'state', 'running', 'token', token, 'worker', run_id,
        'started_at', NOW_TEXT, 'attempts', attempt, 'rev', text(int_or_zero(job[REV]) + 1))
      count_state(job[TYPE], 'ready', 'running')
      count_duration(K, 'wait', NOW - (tonumber(job[READY_AT]) or NOW), job[TYPE])
      jobs[n] = to_reply(job, extras[i], id, token, attempt, payloads[i])
      scores[2 * n - 1], scores[2 * n] = expiry, id
      claimed[2 * n], claimed[2 * n + 1] = id, token
    end
  end
  if #leaving > 0 then
    redis.call('ZREM', K.ready, unpack(leaving))
  end
  for _, fault in ipairs(corrupt) do
    quarantine(K, fault[1], fault[2])
  end
  if #jobs > 0 then
    redis.call('ZADD', K.running, unpack(scores))
    redis.call('SET', K.claim, cmsgpack.pack(claimed), 'PX', text(2 * lease))
    redis.call('HSET', K.meta, 'fence', text(fence), 'lease_ms', text(math.max(int_or_zero(counters.lease_ms), lease)))
    if bucket then
      redis.call('HSET', K.meta, 'tokens', string.format('%.6f', bucket - #jobs), 'tokens_at', text(NOW))
    end
    count('claimed', #jobs)
  end
  -- Each claim wakes at most one more worker, and only if jobs are left.
  local left = redis.call('ZCARD', K.ready) > 0
  local more = left and allowed > #jobs
  if more then
    wake(K)
  end
  local wait = false
  if bucket and left and bucket - #jobs < 1 then
    wait = math.max(1, math.ceil((1 - bucket + #jobs) * 1000 / rate))
  end
  return { (#jobs > 0 and 'ok') or 'empty', wait, more and 1 or 0, jobs }
end
