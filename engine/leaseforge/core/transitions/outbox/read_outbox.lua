-- read_outbox: reads the oldest follow-ups that wait for other queues
--
-- A random sample decides how many jobs each queue gets, so that a queue that takes none does not block the others.
-- Some workers of this layout keep no order: their jobs are returned as sampled, and the ids that they left are removed.
-- Hooks and messages of steps/lib/children.lua have no order either. A cancellation waits until its child has left the outbox.
-- Cancellations are small, and a worker must see many to cancel running children last. So up to 200 come together.
-- A reply has about 4 MiB at most, but always one job for each queue of the sample.
--
-- Callers that name themselves take turns, or all would forward the same jobs. A turn ends with remove_forwarded. If its
-- caller has died, it ends after `turn_ms` and the time that the reply needs on a slow link.
--
-- keys guard, meta, outbox, reports
-- ARGV[1] limit     int  maximum number, 1 to 200
-- ARGV[2] forwarder text name of the caller, or empty
-- ARGV[3] turn_ms   int  shortest length of a turn
-- returns size of the outbox, packed follow-ups or nil during another caller's turn, number of due reports of batches, number of jobs with pages of children to do
-- flags allow-oom
-- uses queue, outbox

local OUTBOX_BYTES = 4194304
local LONGEST_TURN_MS = 10000
-- Down and up again at 8 Mbit/s, more than timeouts.py and claim/lib/claim_repeats.lua assume. A turn that is too short only
-- repeats a call, but a long one delays follow-ups after a crash.
local BYTES_PER_MS = 500
-- A call removes about this many ids whose entry is gone.
local MAX_STALE_IDS = 1000

local function read_oldest(K, order_key, limit, max_bytes, entries)
  local found, bytes = 0, 0
  for _ = 1, limit + MAX_STALE_IDS do
    local id = found < limit and bytes < max_bytes and redis.call('ZRANGE', order_key, found, found)[1]
    if not id then
      return
    end
    local entry = redis.call('HGET', K.outbox, id)
    if entry and order_key_of(read_entry(entry)) == order_key then
      found, bytes, entries[#entries + 1] = found + 1, bytes + #entry, entry
    else
      redis.call('ZREM', order_key, id)
    end
  end
end

local CANCELLATION_SAMPLE = 1000
local MAX_CANCELLATIONS = 200

local function read_cancellations(K, entries)
  local found = 0
  for _, id in ipairs(redis.call('HRANDFIELD', K.outbox, CANCELLATION_SAMPLE)) do
    local child = found < MAX_CANCELLATIONS and string.match(id, '^cancel:(.*)$')
    if child and redis.call('HEXISTS', K.outbox, child) == 0 then
      found, entries[#entries + 1] = found + 1, redis.call('HGET', K.outbox, id)
    end
  end
end

-- Returns ids and entries in turn. Redis lists a small outbox in the same order each time, so the clock picks the start.
local function read_sample(K, limit)
  local ids, sample, bytes = redis.call('HRANDFIELD', K.outbox, limit), {}, 0
  for i = 1, #ids do
    if bytes >= OUTBOX_BYTES then
      break
    end
    sample[2 * i - 1] = ids[(NOW_US + i) % #ids + 1]
    sample[2 * i] = redis.call('HGET', K.outbox, sample[2 * i - 1])
    bytes = bytes + #sample[2 * i]
  end
  return sample
end

local function start_turn(K, forwarder, shortest_ms, entries)
  local bytes = 0
  for _, entry in ipairs(entries) do
    bytes = bytes + #entry
  end
  local turn_ms = math.min(shortest_ms + math.floor(bytes / BYTES_PER_MS), LONGEST_TURN_MS)
  redis.call('HSET', K.meta, 'forwarder', forwarder, 'forwarding_until', text(NOW + turn_ms))
end

local function read_outbox(K, A)
  local size = redis.call('HLEN', K.outbox)
  local takes_turns = size > 0 and A.forwarder ~= ''
  if takes_turns then
    local other, other_until = unpack(redis.call('HMGET', K.meta, 'forwarder', 'forwarding_until'))
    if other ~= A.forwarder and (stored_time(other_until, LONGEST_TURN_MS) or 0) > NOW then
      return { size, false, 0, 0 }
    end
  end
  local sample = read_sample(K, A.limit)
  local entries, shares, has_cancellation = {}, {}, false
  for i = 1, #sample, 2 do
    local entry = read_entry(sample[i + 1])
    local order_key = order_key_of(entry)
    if type(redis.pcall('ZSCORE', order_key, sample[i])) == 'string' then
      shares[order_key] = (shares[order_key] or 0) + 1
    elseif entry.kind == 'cancel' then
      has_cancellation = true
    else
      entries[#entries + 1] = sample[i + 1]
    end
  end
  if has_cancellation then
    read_cancellations(K, entries)
  end
  for order_key, share in pairs(shares) do
    read_oldest(K, order_key, share, OUTBOX_BYTES * share / (#sample / 2), entries)
  end
  if takes_turns then
    start_turn(K, A.forwarder, tonumber(A.turn_ms), entries)
  end
  local reports = int_or_zero(ignore_damage(redis.pcall('ZCOUNT', K.reports, '-inf', NOW_TEXT)))
  return { size, entries, reports, count_paging_jobs() }
end
