-- Frees memory in a queue while Redis is short of it: first details, and as a last resort the oldest completed jobs.
--
-- It takes only what exceeds the allowance (lib/removal.lua). Sizes are estimated from a random sample. That needs no
-- index, and also finds what older releases have stored.
-- uses journal, details, removal

local SAMPLE = 100
-- Completed jobs have a smaller sample, because a script must read a whole result to learn its size.
local COMPLETED_SAMPLE = 20
-- About the memory of a record and its entries in sets.
local RECORD_BYTES = 700
local SEARCH_PAUSE_MS = 1000
-- A search frees this share of `maxmemory` more than is needed. Otherwise each sweep would search to free a single job.
local HEADROOM = 0.005

-- Returns a sample of each state in which a sampled job has a history or a log. `scale` is the number of jobs for which
-- one sampled job stands.
local function sample_states(K)
  local samples = {}
  for _, state in ipairs({ 'completed', 'cancelled', 'dead', 'retrying', 'scheduled', 'ready' }) do
    local ids, keys = redis.call('ZRANDMEMBER', K[state], SAMPLE), {}
    for i, member in ipairs(ids) do
      ids[i] = state == 'ready' and entry_id(member) or member
      keys[2 * i - 1], keys[2 * i] = record_key(ids[i]) .. ':history', record_key(ids[i]) .. ':log'
    end
    if ids[1] and redis.call('EXISTS', unpack(keys)) > 0 then
      samples[#samples + 1] = { state = state, ids = ids, scale = redis.call('ZCARD', K[state]) / #ids }
    end
  end
  return samples
end

local function keeps_traceback(id, state)
  return state == 'dead' and is_example(id, (read_record(id, 'fp') or {})[2])
end

-- Drops one kind of details beyond the allowance from the sampled jobs, until `needed` bytes are free. Returns an
-- estimate of the bytes that this call and further calls can free.
local function drop_from_samples(samples, kind, needed)
  local freed, estimate = 0, 0
  for _, sample in ipairs(samples) do
    local seen = 0
    for _, id in ipairs(sample.ids) do
      if freed >= needed then
        return estimate
      end
      local bytes, kept = measure_details(id, kind)
      if bytes > 0 and not (kind == TRACEBACKS and keeps_traceback(id, sample.state)) then
        seen = seen + bytes * sample.scale
        if seen > allowance() then
          keep_only(id, kind, kept)
          freed, estimate = freed + bytes, estimate + bytes * sample.scale
        end
      end
    end
  end
  return estimate
end

-- Returns the bytes that removing a completed job frees: none while `keep_result` holds it.
local function completed_job_bytes(id)
  local _, keep_until, step_bytes, size = unpack(read_record(id, 'keep_until', 'step_bytes', 'size') or {})
  if int_or_zero(keep_until) > NOW then
    return 0
  end
  local payload_bytes = size and int_or_zero(size) or #(redis.call('MGET', record_key(id) .. ':in')[1] or '')
  local result_bytes = #(redis.call('MGET', record_key(id) .. ':out')[1] or '')
  return RECORD_BYTES + int_or_zero(step_bytes) + payload_bytes + result_bytes
end

-- Postgres has the jobs that ended before the returned time. A journal that accepts gaps holds nothing back.
local function copied_until()
  local _, when_full = journal_setting()
  return when_full == 'refuse' and int_or_zero(string.match(read_meta().journaled or '', '^%d+')) or NOW
end

-- Removes up to `limit` of the oldest completed jobs, until `needed` bytes are free. Returns their number.
local function trim_early(K, limit, recent_ms, needed)
  if read_meta().keep or read_meta().keep_ms then
    return 0
  end
  local sample, average = redis.call('ZRANDMEMBER', K.completed, COMPLETED_SAMPLE), 0
  for _, id in ipairs(sample) do
    average = average + completed_job_bytes(id) / #sample
  end
  local excess = math.min(needed, average * redis.call('ZCARD', K.completed) - allowance())
  if excess <= 0 then
    return 0
  end
  local before = '(' .. text(math.min(NOW - recent_ms, copied_until()))
  local amount = math.min(limit, math.ceil(excess / average))
  local ids = redis.call('ZRANGE', K.completed, '-inf', before, 'BYSCORE', 'LIMIT', 0, amount)
  local removed = remove_ended(K, 'completed', ids)
  if removed > 0 then
    count_dropped('trimmed_early', removed)
  end
  return removed
end

-- A search costs milliseconds, and a full Redis gets one for each refused enqueue. So after a search in vain the next
-- one waits, unless the free memory has shrunk by the allowance. `no_room` has the time and the free bytes.
local function is_search_paused()
  local at, free = string.match(read_meta().no_room or '', '^(%d+) (-?%d+)$')
  return at and math.abs(NOW - tonumber(at)) < SEARCH_PAUSE_MS
    and tonumber(free) - (memory.limit - memory.used) < allowance()
end

-- Call it above DROP_DETAILS_ABOVE. Returns the number of removed jobs, and whether another call may free more.
local function make_room(K, limit, recent_ms)
  if is_search_paused() then
    return 0, false
  end
  local samples, needed, expected = sample_states(K), memory_above(DROP_DETAILS_ABOVE - HEADROOM), 0
  for _, kind in ipairs({ EARLIER_ATTEMPTS, LOG_LINES, TRACEBACKS }) do
    expected = expected + drop_from_samples(samples, kind, needed - expected)
  end
  local missing = (memory_above(DROP_COMPLETED_ABOVE) or 0) - expected
  local removed = missing > 0 and trim_early(K, limit, recent_ms, missing) or 0
  if expected + removed == 0 then
    redis.call('HSET', K.meta, 'no_room', NOW_TEXT .. ' ' .. text(memory.limit - memory.used))
  end
  return removed, expected + removed > 0
end
