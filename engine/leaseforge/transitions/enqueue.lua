-- enqueue: (nothing) -> ready | scheduled
--
-- Stores up to 1,000 new jobs. It never changes an existing job. A job counts as a duplicate if its id exists, if its
-- idempotency key was used in the last 24 h for the same request, or if a live job holds its unique key. The answer
-- then names the first job. An idempotency key that was used for another request is refused. A deleted job with the
-- same id is erased.
--
-- Without allow-oom: Redis refuses the whole call when its memory is full. A full journal refuses it too.
--
-- KEYS[1] guard     none never exists, see lib/queue.lua
-- KEYS[2] meta      hash settings, last sequence, next fencing number, sweep times
-- KEYS[3] counts    hash totals of all transitions
-- KEYS[4] ready     zset claimable jobs
-- KEYS[5] running   zset id -> lease expiry
-- KEYS[6] scheduled zset id -> due time
-- KEYS[7] wake      list one token at most, wakes one idle worker
-- ARGV[1...] id text | type text | payload bytes | priority int32 | delay_ms int | extra msgpack map or empty
-- returns 1 if the queue had never had a job, then per job: answer (created, duplicate, refused), id; last the time in ms; or only journal_full
-- uses queue
-- defers unique_holder, take_unique, delete_jobs, count_member, take_turn

local OPTIONAL = { 'content_type', 'options', 'tags', 'search', 'traceparent', 'tracestate', 'created_by', 'root',
  'parent', 'parent_queue', 'parent_type', 'batch', 'batch_queue', 'key', 'key_limit', 'moved_from' }
local NO_FIELDS = {}

-- Raises if `enqueue` would raise for these jobs. Scripts that write before they call `enqueue` call this first,
-- because Redis does not undo writes.
local function check_enqueue(K, A)
  redis.call('HINCRBY', K.meta, 'seq', 0)
  for i = 1, #A, 6 do
    local extra = A[i + 5] ~= '' and cmsgpack.unpack(A[i + 5]) or NO_FIELDS
    if extra.idem then
      redis.call('GET', PREFIX .. 'idem:' .. extra.idem)
    end
    if extra.unique then
      unique_holder(A[i], extra.unique)
    end
  end
end

-- Set by `settle`. A full journal refuses new jobs, but not follow-ups: they belong to a job that ends.
local are_follow_ups = false

local function is_journal_full()
  local _, when_full, limit = journal_setting()
  return when_full == 'refuse' and redis.call('XLEN', PREFIX .. 'changes') >= limit
end

-- Appends the fields that few jobs have to `fields`, and takes the job's unique key and its place in a batch.
local function add_extra(fields, id, extra)
  local function set(name, value)
    fields[#fields + 1] = name
    fields[#fields + 1] = value
  end
  index_job(id, extra, NOW_TEXT)
  if extra.unique or extra.key or extra.batch_queue then
    set('holds', '1')
  end
  if extra.batch_queue then
    count_member(extra.batch_queue .. '/' .. extra.batch, nil, 'open')
  end
  for i = 1, #OPTIONAL do
    if extra[OPTIONAL[i]] then
      set(OPTIONAL[i], extra[OPTIONAL[i]])
    end
  end
  if extra.unique then
    set('unique_key', extra.unique)
    set('unique_ttl', text(extra.unique_ttl))
    take_unique(id, extra.unique, text(extra.unique_ttl))
  end
end

local function enqueue(K, A)
  check_sets(K)
  local replies, fresh, seen, keyed, unique = { 0 }, {}, {}, {}, {}
  local to_ready = 0

  for i = 1, #A, 6 do
    local id = A[i]
    local extra = A[i + 5] ~= '' and cmsgpack.unpack(A[i + 5]) or NO_FIELDS
    -- A moved job was accepted before, so only its idempotency key may make it a duplicate.
    if extra.spare_id then
      if seen[id] or redis.call('EXISTS', record_key(id)) == 1 then
        id, A[i] = extra.spare_id, extra.spare_id
      end
      if extra.unique and (unique[extra.unique] or unique_holder(id, extra.unique)) then
        extra.unique = nil
      end
    end
    local answer, first = 'created', id
    local exists = redis.call('EXISTS', record_key(id)) == 1
    if seen[id] or (exists and redis.pcall('HGET', record_key(id), 'state') ~= 'deleted') then
      answer = 'duplicate'
    elseif extra.idem then
      local used = keyed[extra.idem] or redis.call('GET', PREFIX .. 'idem:' .. extra.idem)
      if used then
        first = string.sub(used, 66)
        answer = string.sub(used, 1, 64) == extra.body and 'duplicate' or 'refused'
      end
    end
    if answer == 'created' and extra.unique then
      local holder = unique[extra.unique] or unique_holder(id, extra.unique)
      if holder then
        answer, first = 'duplicate', holder
      else
        unique[extra.unique] = id
      end
    end
    if answer == 'created' then
      seen[id] = true
      if extra.idem then
        keyed[extra.idem] = extra.body .. ' ' .. id
      end
      local due = extra.at_ms or (NOW + tonumber(A[i + 4]))
      if due <= NOW then
        to_ready = to_ready + 1
        due = nil
      end
      fresh[#fresh + 1] = { at = i, extra = extra, due = due, replaces = exists }
    end
    replies[#replies + 1] = answer
    replies[#replies + 1] = first
  end
  replies[#replies + 1] = NOW

  if #fresh == 0 then
    return replies
  end
  if not are_follow_ups and is_journal_full() then
    return { 'journal_full' }
  end
  local meta = read_meta()
  replies[1] = meta.seq and 0 or 1
  local seq = redis.call('HINCRBY', K.meta, 'seq', text(to_ready)) - to_ready
  local entries = {}
  for _, job in ipairs(fresh) do
    local i, extra = job.at, job.extra
    local id, payload, priority = A[i], A[i + 2], A[i + 3]
    local key = record_key(id)
    if job.replaces then
      ignore_damage(redis.pcall('ZREM', PREFIX .. 'deleted', id))
      delete_jobs({ id })
    end
    changed(id)
    count_state(A[i + 1], nil, job.due and 'scheduled' or 'ready')
    local fields = {}
    if priority ~= '0' then
      fields = { 'priority', priority }
    end
    -- Stored for large payloads only. A claim uses it to limit its reply before it reads any payload.
    if #payload > 16384 then
      fields = { 'size', text(#payload), unpack(fields) }
    end
    if extra ~= NO_FIELDS then
      add_extra(fields, id, extra)
    end
    if job.due then
      redis.call('HSET', key, 'state', 'scheduled', 'type', A[i + 1], 'rev', '1', 'created_at', NOW_TEXT,
        'scheduled_at', text(job.due), unpack(fields))
      redis.call('ZADD', K.scheduled, text(job.due), id)
    else
      seq = seq + 1
      local place = (extra.key or meta.turns_from) and take_turn(K, meta, id, seq, priority, extra.key) or seq
      redis.call('HSET', key, 'state', 'ready', 'type', A[i + 1], 'rev', '1', 'created_at', NOW_TEXT,
        'seq', text(place), 'ready_at', NOW_TEXT, unpack(fields))
      entries[#entries + 1] = ready_score(priority)
      entries[#entries + 1] = ready_member(place, id)
    end
    redis.call('SET', key .. ':in', payload)
    if extra.idem then
      redis.call('SET', PREFIX .. 'idem:' .. extra.idem, extra.body .. ' ' .. id, 'PX', 86400000)
    end
  end
  if #entries > 0 then
    redis.call('ZADD', K.ready, unpack(entries))
  end
  count('enqueued', #fresh)
  if to_ready > 0 and not wakes_later and allowance(K, 1) > 0 then
    wake(K)
  end
  return replies
end
