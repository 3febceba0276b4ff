-- enqueue_plain: (nothing) -> ready
--
-- Stores plain jobs like enqueue.lua, with fewer arguments and commands. Plain jobs have one type, one creator and
-- different ids. They have payloads of at most 16 KiB, and nothing else: no priority, delay or optional field.
--
-- Unlike enqueue.lua, the fast path does not check the types of `running` and `scheduled`, which it does not use.
--
-- keys guard, meta, counts, ready, running, scheduled, wake
-- ARGV[1] type       text the type of all jobs
-- ARGV[2] created_by text the user who creates them, or empty
-- ARGV[3...] id text | payload bytes
-- returns the same as enqueue
-- uses enqueue
-- tries store_new_jobs
-- defers decide, store_extra, delete_jobs, take_turn, is_journal_full, flush_batches, flush_index, flush_changes

-- The fast path. It writes exactly what `enqueue` and the flushes would write. It writes nothing and returns nil if an
-- id exists, or if the queue is new or has limits, keys, a journal or a damaged sequence.
local function store_new_jobs(K, A)
  local job_type, created_by, size, keys = A[1], A[2], #A / 2 - 1, {}
  for n = 1, size do
    keys[n] = RECORDS .. A[2 * n + 1]
  end
  local seq, paused, rate, max_running, turns_from, journal =
    unpack(redis.call('HMGET', K.meta, 'seq', 'paused', 'rate', 'max_running', 'turns_from', 'journal'))
  -- Lua's numbers are exact up to 15 digits.
  seq = seq and #seq <= 15 and tonumber(string.match(seq, '^[1-9]%d*$'))
  if not seq or paused == '1' or rate or max_running or turns_from or journal
      or redis.call('EXISTS', unpack(keys)) > 0 then
    return nil
  end

  local added, places, entries = text(size), {}, {}
  for n = 1, size do
    local place = text(seq + n)
    local member = string.sub('0000000000000000', #place + 1) .. place .. A[2 * n + 1]
    places[n], entries[2 * n - 1], entries[2 * n] = place, '0', member
  end
  -- Write this first: it raises if the key has the wrong type.
  redis.call('ZADD', K.ready, unpack(entries))
  redis.call('HSET', K.meta, 'seq', places[size])
  local fields = created_by == '' and NO_FIELDS or { 'created_by', created_by }
  for n = 1, size do
    redis.call('HSET', keys[n], 'state', 'ready', 'type', job_type, 'rev', '1', 'created_at', NOW_TEXT,
      'seq', places[n], 'ready_at', NOW_TEXT, store_payload(keys[n], A[2 * n + 2], fields))
  end
  if created_by ~= '' then
    for n = 1, size do
      entries[2 * n - 1], entries[2 * n] = NOW_TEXT, A[2 * n + 1]
    end
    ignore_damage(redis.pcall('ZADD', PREFIX .. 'index:creator:' .. created_by, unpack(entries)))
  end
  wake(K)

  local bucket = PREFIX .. 'stats:10:' .. string.sub(NOW_TEXT, 1, -5)
  ignore_damage(redis.pcall('HINCRBY', K.counts, 'enqueued', added))
  ignore_damage(redis.pcall('HINCRBY', PREFIX .. 'type_counts', 'ready:' .. job_type, added))
  if ignore_damage(redis.pcall('HINCRBY', bucket, 'enqueued', added)) == size then
    redis.call('PEXPIRE', bucket, '7200000')
  end
  return { 0, NOW }
end

-- Runs if the fast path returns nil.
local function enqueue_plain(K, A)
  local jobs, extra = {}, A[2] == '' and '' or cmsgpack.pack({ created_by = A[2] })
  for i = 3, #A, 2 do
    local n = #jobs
    jobs[n + 1], jobs[n + 2], jobs[n + 3], jobs[n + 4], jobs[n + 5], jobs[n + 6] = A[i], A[1], A[i + 1], '0', '0', extra
  end
  return enqueue(K, jobs)
end
