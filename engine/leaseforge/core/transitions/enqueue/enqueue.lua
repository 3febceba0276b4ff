-- enqueue: (nothing) -> ready | scheduled
--
-- Stores up to 1,000 new jobs. Only enqueue/lib/debounce.lua changes an existing job. A job counts as a duplicate if its id
-- exists, if its idempotency key was used in the last 24 h for the same request, or if a live job holds its unique key.
-- The answer then names the first job. An idempotency key that was used for another request is refused. A deleted job
-- with the same id is erased. For a job with `last_op`, see enqueue/lib/id_reuse.lua.
-- A job with a `receipt` that was seen in the last ten minutes changes nothing, and gets the first answer again.
-- With `holds_receipt`, a new receipt has no expiry. A repeat without that field starts its ten minutes.
--
-- Without allow-oom: Redis refuses the whole call when its memory is full. A full journal refuses it too.
--
-- keys guard, meta, counts, ready, running, scheduled, wake
-- ARGV[1...] id text | type text | payload bytes | priority int32 | delay_ms int | extra msgpack map or empty
-- returns 1 if the queue had never had a job, the time in ms, then each exception; or only journal_full
-- An exception is a job that was not created under its id: position from 1, answer (created, duplicate, refused), id.
-- uses queue, admission
-- defers find_duplicate, delete_jobs, is_journal_full, flush_changes, count_member, join_line
-- defers store_debounced, hold_paused_jobs, answer_reused_id, leave_ended_state, take_shared_id, keep_receipts

-- The number of arguments for one job.
local JOB_ARGUMENTS = 6
local OPTIONAL = { 'content_type', 'options', 'tags', 'search', 'traceparent', 'tracestate', 'created_by', 'root',
  'parent', 'parent_queue', 'parent_type', 'batch', 'batch_queue', 'key', 'key_limit', 'moved_from', 'expires_at',
  'reply_as', 'order', 'cost', 'edited', 'last_op', 'on_failure', 'failure' }

-- Raises if `enqueue` would raise for these jobs. Scripts that write before they call `enqueue` call this first,
-- because Redis does not undo writes.
local function check_enqueue(K, A)
  redis.call('HINCRBY', K.meta, 'seq', 0)
  for i = 1, #A.id do
    local extra = A.extra[i] ~= '' and cmsgpack.unpack(A.extra[i]) or NO_FIELDS
    if extra.idem then
      redis.call('GET', PREFIX .. 'idem:' .. extra.idem)
    end
    if extra.unique then
      unique_holder(A.id[i], extra.unique)
    end
  end
end

local KEEP_IDEMPOTENCY_MS = '86400000'

local function take_idempotency_key(id, extra)
  redis.call('SET', PREFIX .. 'idem:' .. extra.idem, extra.body .. (extra.idem_mark or ' ') .. id,
    'PX', KEEP_IDEMPOTENCY_MS)
  if extra.body_sorted then
    -- A second key, because other processes of this layout allow nothing else in the first.
    redis.call('SET', PREFIX .. 'idem:' .. extra.idem .. ':sorted', extra.body_sorted, 'PX', KEEP_IDEMPOTENCY_MS)
  end
end

-- Returns the fields that few jobs have, and takes the job's unique key, idempotency key and place in a batch.
local function store_extra(id, payload, priority, extra, due)
  local fields = {}
  local function set(name, value)
    fields[#fields + 1] = name
    fields[#fields + 1] = value
  end
  if priority ~= '0' then
    set('priority', priority)
  end
  if #payload > LARGE_PAYLOAD then
    set('size', text(#payload))
  end
  if extra.idem then
    take_idempotency_key(id, extra)
  end
  if extra.shared_id then
    take_shared_id(id, extra)
  end
  if extra.expires_ms then
    set('expires_at', text(int_or_zero(due or NOW) + extra.expires_ms))
  end
  if extra.debounce_for then
    set('debounce_until', text(NOW + extra.debounce_for))
  end
  index_job(id, extra, NOW_TEXT)
  if extra.unique or extra.key or extra.batch_queue or extra.reply_as then
    set('holds', '1')
  end
  if extra.batch_queue then
    count_member(extra.batch_queue .. '/' .. extra.batch, nil, 'open')
  end
  if extra.order then
    extra.order = join_line(id, extra.key, extra.order)
  end
  if extra.cost then
    note_in_queue('costs')
  end
  for i = 1, #OPTIONAL do
    if extra[OPTIONAL[i]] then
      set(OPTIONAL[i], extra[OPTIONAL[i]])
    end
  end
  for _, name in ipairs(extra.context1 and context_fields(extra) or NO_FIELDS) do
    set(name, extra[name])
  end
  if extra.unique then
    set('unique_key', extra.unique)
    set('unique_ttl', text(extra.unique_ttl))
    take_unique(id, extra.unique, text(extra.unique_ttl), due)
  end
  return fields
end

-- Stores a large payload in its key, and returns the values of `fields`. A small payload is returned as one more field.
local function store_payload(key, payload, fields)
  if #payload <= SMALL_PAYLOAD then
    return 'payload', payload, unpack(fields)
  end
  redis.call('SET', key .. ':in', payload)
  return unpack(fields)
end

-- Writes the record of a ready job, and returns its member for `ready`.
local function store_ready_job(key, id, job_type, payload, fields, place)
  redis.call('HSET', key, 'state', 'ready', 'type', job_type, 'rev', '1', 'created_at', NOW_TEXT,
    'seq', text(place), 'ready_at', NOW_TEXT, store_payload(key, payload, fields))
  return ready_member(place, id)
end

-- Adds scores and members to `ready`, and wakes a worker.
local function add_to_ready(K, entries)
  redis.call('ZADD', K.ready, unpack(entries))
  if not wakes_later and claim_limit(K, 1) > 0 then
    wake(K)
  end
end

-- Applies the requests that debounce a job, given as exceptions. That job may be new in this call.
local function store_debounced(K, A, extras, requests)
  for _, request in ipairs(requests) do
    local n, holder = request[1], request[3]
    debounce_job(K, holder, A.id[n], A.payload[n], A.priority[n], A.delay_ms[n], extras[n])
    if extras[n].cost then
      note_in_queue('costs')
    end
    if extras[n].idem then
      take_idempotency_key(holder, extras[n])
    end
  end
end

local KEEP_RECEIPT_MS = '600000'

-- A repeat renews its receipt. So the receipt lasts while a relay cannot delete the job's row.
local function keep_receipts(receipts)
  for key, receipt in pairs(receipts) do
    if receipt.is_held then
      -- A repeat must write too, or WAIT would not wait for the job.
      redis.call('SET', key, receipt.answer, 'KEEPTTL')
    else
      redis.call('SET', key, receipt.answer, 'PX', KEEP_RECEIPT_MS)
    end
  end
end

-- `find_refusal` gets the exceptions and the extras before any job is written. If it returns a reply, the call ends.
local function enqueue_or_refuse(K, A, find_refusal)
  check_sets(K)
  local size, keys = #A.id, {}
  for n = 1, size do
    keys[n] = RECORDS .. A.id[n]
  end
  local any_exists = size > 0 and redis.call('EXISTS', unpack(keys)) > 0

  local exceptions, seen_in_call, ids, extras, due_times = {}, {}, {}, {}, {}
  local created, to_ready, debounced, receipts = 0, 0, nil, nil
  for n = 1, size do
    local answer, id, delay, packed = 'created', A.id[n], A.delay_ms[n], A.extra[n]
    local extra = NO_FIELDS
    if packed ~= '' then
      extra = cmsgpack.unpack(packed)
      extras[n] = extra
    end
    local receipt = extra.receipt and receipt_key(extra.receipt)
    local first_answer = receipt and redis.call('GET', receipt)
    if first_answer then
      answer, exceptions[#exceptions + 1] = nil, { n, string.match(first_answer, '^(%a+) (.*)$') }
    elseif any_exists or seen_in_call[id] or extra.idem or extra.unique then
      local is_debounce
      answer, id, is_debounce = find_duplicate(id, A.type[n], A.payload[n], extra, seen_in_call)
      if answer ~= 'created' or id ~= A.id[n] then
        exceptions[#exceptions + 1], keys[n] = { n, answer, id }, RECORDS .. id
      end
      if is_debounce then
        debounced = debounced or {}
        debounced[#debounced + 1] = exceptions[#exceptions]
      end
    end
    if receipt then
      receipts = receipts or {}
      local is_held = extra.holds_receipt and answer ~= 'refused'
      receipts[receipt] = { answer = first_answer or answer .. ' ' .. id, is_held = is_held }
    end
    if answer == 'created' then
      ids[n], seen_in_call[id], created = id, true, created + 1
      local due = extra.at_ms or (delay == '0' and NOW or NOW + tonumber(delay))
      if due > NOW then
        due_times[n] = text(due)
      else
        to_ready = to_ready + 1
      end
    end
  end
  local refusal = find_refusal and find_refusal(exceptions, extras)
  if refusal then
    return refusal
  end
  if created == 0 and not debounced then
    if receipts then
      keep_receipts(receipts)
    end
    return { 0, NOW, unpack(exceptions) }
  end
  local meta = read_meta()
  if meta.journal and is_journal_full() then
    return { 'journal_full' }
  end

  local seq = redis.call('HINCRBY', K.meta, 'seq', text(to_ready)) - to_ready
  local entries, last = {}, 0
  for n = 1, size do
    if ids[n] then
      local job_type, payload, priority = A.type[n], A.payload[n], A.priority[n]
      local id, key, extra, due = ids[n], keys[n], extras[n] or NO_FIELDS, due_times[n]
      if any_exists and redis.call('EXISTS', key) == 1 then
        if extra.last_op then
          leave_ended_state(id)
        end
        ignore_damage(redis.pcall('ZREM', PREFIX .. 'deleted', id))
        delete_jobs({ id })
      end
      changed(id)
      count_state(job_type, nil, due and 'scheduled' or 'ready')
      local is_plain = extra == NO_FIELDS and priority == '0' and #payload <= LARGE_PAYLOAD
      local fields = is_plain and NO_FIELDS or store_extra(id, payload, priority, extra, due)
      if due then
        redis.call('HSET', key, 'state', 'scheduled', 'type', job_type, 'rev', '1', 'created_at', NOW_TEXT,
          'scheduled_at', due, store_payload(key, payload, fields))
        redis.call('ZADD', K.scheduled, due, id)
      else
        seq = seq + 1
        local place = (extra.key or meta.turns_from) and take_turn(K, meta, id, seq, priority, extra.key) or seq
        local member = store_ready_job(key, id, job_type, payload, fields, place)
        entries[last + 1], entries[last + 2], last = ready_score(priority), member, last + 2
      end
    end
  end
  if to_ready > 0 then
    add_to_ready(K, entries)
    if meta.paused_keys then
      hold_paused_jobs(K, meta, entries, 2)
    end
  end
  if debounced then
    store_debounced(K, A, extras, debounced)
  end
  if receipts then
    keep_receipts(receipts)
  end
  if created > 0 then
    count('enqueued', created)
  end
  return { meta.seq and 0 or 1, NOW, unpack(exceptions) }
end

local function enqueue(K, A)
  return enqueue_or_refuse(K, A)
end
