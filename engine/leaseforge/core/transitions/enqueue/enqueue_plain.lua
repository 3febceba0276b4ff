-- enqueue_plain: (nothing) -> ready
--
-- Stores plain jobs like enqueue.lua, with fewer arguments and commands. Plain jobs have one type, one creator and
-- different ids. They have payloads of at most 16 KiB, and nothing else: no priority, delay or optional field.
--
-- Unlike enqueue.lua, it does not check the types of `running` and `scheduled`, which it does not use.
--
-- keys guard, meta, counts, ready, running, scheduled, wake
-- ARGV[1] type       text the type of all jobs
-- ARGV[2] created_by text the user who creates them, or empty
-- ARGV[3...] id text | payload bytes
-- returns the same as enqueue
-- uses enqueue
-- defers enqueue_one_by_one, is_journal_full, changed

-- Passes the jobs to `enqueue`, which decides about each of them.
local function enqueue_one_by_one(K, A)
  local jobs, extra = {}, A.created_by == '' and '' or cmsgpack.pack({ created_by = A.created_by })
  local priority, delay_ms = '0', '0'
  for i = 1, #A.id do
    local n = #jobs
    jobs[n + 1], jobs[n + 2], jobs[n + 3] = A.id[i], A.type, A.payload[i]
    jobs[n + 4], jobs[n + 5], jobs[n + 6] = priority, delay_ms, extra
  end
  return enqueue(K, jobs)
end

local function enqueue_plain(K, A)
  -- `keys` and `entries` start with room for one job, because growing a table costs time.
  local job_type, created_by, size, keys, meta = A.type, A.created_by, #A.id, { false }, read_meta()
  for n = 1, size do
    keys[n] = RECORDS .. A.id[n]
  end
  if meta.turns_from or redis.call('EXISTS', unpack(keys)) > 0 or (meta.journal and is_journal_full()) then
    return enqueue_one_by_one(K, A)
  end
  -- These raise for a damaged key, before the first write.
  redis.call('ZCARD', K.ready)
  local seq = redis.call('HINCRBY', K.meta, 'seq', text(size)) - size

  local entries, fields = { false, false }, created_by == '' and NO_FIELDS or { 'created_by', created_by }
  for n = 1, size do
    local id = A.id[n]
    entries[2 * n - 1] = '0'
    entries[2 * n] = store_ready_job(keys[n], id, job_type, A.payload[n], fields, seq + n)
    if meta.journal then
      changed(id)
    end
  end
  add_to_ready(K, entries)
  -- Each of these is needed once, so collecting them would only cost time.
  write_type_count(job_type, 'ready', size)
  write_count(K, 'enqueued', size)
  if created_by ~= '' then
    for n = 1, size do
      entries[2 * n - 1], entries[2 * n] = NOW_TEXT, A.id[n]
    end
    write_index('creator:' .. created_by, unpack(entries))
  end
  return { meta.seq and 0 or 1, NOW }
end
