-- write_stream: adds a batch of events to the stream of each of several running jobs, and notifies their readers
--
-- A batch is one entry, whose id is the position of its last event (lib/streams.lua). A repeated call adds nothing.
-- The position advances even if the batch is not stored, so readers see what is missing.
--
-- keys guard
-- ARGV[1...] id text | token text | last int number of the batch's last event in the attempt | events bytes JSON list
-- returns per job: ok or fenced
-- flags allow-oom
-- uses queue, memory

-- What a stream keeps, and for how long after its last write. The smaller limits hold while Redis is short of memory.
local STREAM_BYTES = 1048576
local KEEP_STREAM_MS = '3600000'
local SMALL_STREAM_BYTES = 65536
local KEEP_SMALL_STREAM_MS = '60000'

-- About the memory of an entry apart from its events.
local ENTRY_BYTES = 32
local TRIM_ENTRIES = 8

-- Removes the oldest entries of a stream with `bytes`, until at most `room` are left. Returns what is left.
local function trim_stream(key, bytes, room)
  -- Reading most of a long stream would block Redis.
  while bytes > room and bytes - room < 2 * SMALL_STREAM_BYTES do
    local entries = ignore_damage(redis.pcall('XRANGE', key, '-', '+', 'COUNT', TRIM_ENTRIES))
    if not entries[1] then
      break
    end
    local removed = 0
    while bytes > room and entries[removed + 1] do
      removed = removed + 1
      bytes = bytes - #(entries[removed][2][6] or '') - ENTRY_BYTES
    end
    redis.call('XTRIM', key, 'MAXLEN', redis.call('XLEN', key) - removed)
  end
  if bytes > room then
    redis.call('UNLINK', key)
    return 0
  end
  return bytes
end

-- Stores a batch, and returns the new size of the stream.
local function add_batch(id, job, position, events, is_short)
  local key, size = stream_key(id), #events + ENTRY_BYTES
  local bytes = job.stream and redis.call('EXISTS', key) == 1 and int_or_zero(job.stream_bytes) or 0
  bytes = trim_stream(key, bytes, math.max(0, (is_short and SMALL_STREAM_BYTES or STREAM_BYTES) - size))
  local entry = { 'previous', job.stream or '0-0', 'parts', job.parts or '0', 'events', events }
  if bytes == 0 or type(redis.pcall('XADD', key, position, unpack(entry))) == 'table' then
    -- The key may be damaged, or left from another job with this id.
    redis.call('UNLINK', key)
    redis.call('XADD', key, position, unpack(entry))
    bytes = 0
  end
  redis.call('PEXPIRE', key, is_short and KEEP_SMALL_STREAM_MS or KEEP_STREAM_MS)
  return bytes + size
end

-- Adds the job's topic to `topics`, by subscriber.
local function write_batch(id, token, last, events, topics)
  local values = read_record(id, 'token', 'stream', 'stream_bytes', 'parts', 'readers')
  if not values or values[1] ~= 'running' or values[2] ~= token then
    return 'fenced'
  end
  local job = { stream = values[3], stream_bytes = values[4], parts = values[5], readers = values[6] }
  local fence = string.match(token, '^%d+')
  local written_fence, written = string.match(job.stream or '', '^(%d+)-(%d+)$')
  if written_fence == fence and tonumber(written) >= tonumber(last) then
    return 'ok'
  end
  local position, bytes = fence .. '-' .. last, 0
  if memory_above(STORE_NO_DETAILS_ABOVE) then
    redis.call('UNLINK', stream_key(id))
  else
    bytes = add_batch(id, job, position, events, memory_above(DROP_DETAILS_ABOVE))
  end
  -- With `holds`, the end of the job calls `expire_stream`.
  redis.call('HSET', record_key(id), 'stream', position, 'stream_bytes', text(bytes), 'holds', '1')
  if job.readers then
    redis.call('HDEL', record_key(id), 'readers')
    for subscriber in string.gmatch(job.readers, '%x+') do
      topics[subscriber] = topics[subscriber] or {}
      table.insert(topics[subscriber], stream_topic(id))
    end
  end
  return 'ok'
end

local function write_stream(K, A)
  note_in_queue('streams')
  local replies, topics = {}, {}
  for i = 1, #A.id do
    replies[i] = write_batch(A.id[i], A.token[i], A.last[i], A.events[i], topics)
  end
  for subscriber, list in pairs(topics) do
    notify_subscriber(subscriber, table.concat(list, ' '))
  end
  return replies
end
