-- Frees memory in a queue while Redis is short of it: first details, and as a last resort the oldest completed jobs.
--
-- It takes only what exceeds the allowance (lib/removal.lua). Sizes are estimated from a random sample. That needs no
-- index.
-- uses journal, details, removal

local SAMPLE = 100
-- A call removes completed jobs until it has freed this much, because it must read a result to learn its size.
local REMOVED_BYTES = 4194304
-- About the memory of a record and its entries in sets.
local RECORD_BYTES = 700
local SEARCH_PAUSE_MS = 10000
-- Completed jobs become old enough to go while the memory stays the same, so the pause is shorter when they may go.
local SHORT_SEARCH_PAUSE_MS = 1000
-- A search frees this share of `maxmemory` more than is needed. Otherwise each sweep would search to free a single job.
local HEADROOM = 0.005

-- Measures jobs in random order until it has read SEARCH_BYTES. Returns their ids and their average bytes.
local function measure_some(candidates, bytes_of)
  local ids, bytes = {}, 0
  while candidates[1] and bytes < SEARCH_BYTES do
    local id = table.remove(candidates, math.random(#candidates))
    ids[#ids + 1], bytes = id, bytes + bytes_of(id)
  end
  return ids, bytes / #ids
end

-- Returns a sample of each state whose histories and logs exceed the allowance, and an estimate of all their bytes.
-- `scale` is the number of jobs for which one sampled job stands.
local function sample_states(K)
  local samples, bytes = {}, 0
  for _, state in ipairs({ 'completed', 'cancelled', 'dead', 'retrying', 'scheduled', 'ready' }) do
    local candidates, keys = redis.call('ZRANDMEMBER', K[state], SAMPLE), {}
    for i, member in ipairs(candidates) do
      local id = state == 'ready' and entry_id(member) or member
      candidates[i], keys[2 * i - 1], keys[2 * i] = id, record_key(id) .. ':history', record_key(id) .. ':log'
    end
    if candidates[1] and redis.call('EXISTS', unpack(keys)) > 0 then
      local jobs = redis.call('ZCARD', K[state])
      local ids, average = measure_some(candidates, stored_details_bytes)
      if average * jobs > allowance() then
        samples[#samples + 1], bytes = { state = state, ids = ids, scale = jobs / #ids }, bytes + average * jobs
      end
    end
  end
  return samples, bytes
end

local function keeps_traceback(id, state)
  return state == 'dead' and is_example(id, (read_record(id, 'fp') or {})[2])
end

-- Drops one kind of details beyond the allowance from the sampled jobs, until `needed` bytes are free. Returns the
-- freed bytes.
local function drop_from_samples(samples, kind, needed)
  local freed = 0
  for _, sample in ipairs(samples) do
    local seen = 0
    for _, id in ipairs(sample.ids) do
      if freed < needed and not (kind == TRACEBACKS and keeps_traceback(id, sample.state)) then
        local bytes, kept = measure_details(id, kind)
        seen = seen + bytes * sample.scale
        if bytes > 0 and seen > allowance() then
          keep_only(id, kind, kept)
          freed = freed + bytes
        end
      end
    end
  end
  return freed
end

-- Drops the first kind of details that exceeds the allowance: a sample is too small to tell whether that is enough.
-- Returns the most bytes that further calls may free, or 0 if it found nothing.
local function drop_sampled_details(K)
  local samples, bytes = sample_states(K)
  for _, kind in ipairs({ EARLIER_ATTEMPTS, LOG_LINES, TRACEBACKS }) do
    if drop_from_samples(samples, kind, memory_above(DROP_DETAILS_ABOVE - HEADROOM)) > 0 then
      return bytes
    end
  end
  return 0
end

-- Returns the bytes that removing a completed job frees: none while `keep_result` holds it.
local function completed_job_bytes(id)
  local record = read_record(id, 'keep_until', 'step_bytes', 'size', 'result_size')
  local _, keep_until, step_bytes, size, result_size = unpack(record or {})
  if int_or_zero(keep_until) > NOW then
    return 0
  end
  local payload_bytes = size and int_or_zero(size) or #(redis.call('MGET', record_key(id) .. ':in')[1] or '')
  local result_bytes = result_size and int_or_zero(result_size) or #(redis.call('MGET', record_key(id) .. ':out')[1] or '')
  return RECORD_BYTES + int_or_zero(step_bytes) + payload_bytes + result_bytes
end

-- Returns the upper bound of a range of end times. Its jobs are older than `age_ms`, and the journal has copied them.
-- A journal that accepts gaps holds nothing back.
local function removable_before(age_ms)
  local _, when_full = journal_setting()
  local copied_until = when_full == 'refuse' and int_or_zero(string.match(read_meta().journaled or '', '^%d+')) or NOW
  return '(' .. text(math.min(NOW - age_ms, copied_until))
end

local MAX_LARGE_JOBS = 20
-- limits.KEEP_RECENT_MS and limits.KEEP_ENDED_MS.
local LARGE_RECENT_MS = 8000
local LARGE_LISTED_MS = 86400000
-- Sweeps remove large jobs of this age above this share of `maxmemory`. That makes room for those of other queues.
local LARGE_UNREAD_MS = 600000
local DROP_LARGE_ABOVE = 0.5

-- Lists a completed job with large values. Entries of removed jobs stay until they are too old, or are picked.
local function list_large_job(id)
  local key = PREFIX .. 'index:large'
  ignore_damage(redis.pcall('ZADD', key, NOW_TEXT, id))
  ignore_damage(redis.pcall('ZREMRANGEBYSCORE', key, '-inf', text(NOW - LARGE_LISTED_MS)))
  redis.call('PEXPIRE', key, text(LARGE_LISTED_MS))
end

-- Removes the oldest completed jobs with large values, while the server is above `share` with `extra_bytes`.
local function remove_large_jobs(K, age_ms, share, extra_bytes)
  if not memory_above(share, extra_bytes) or read_meta().keep or read_meta().keep_ms then
    return
  end
  local key, before, ids = PREFIX .. 'index:large', removable_before(age_ms), {}
  for _, id in ipairs(ignore_damage(redis.pcall('ZRANGE', key, '-inf', before, 'BYSCORE', 'LIMIT', 0, MAX_LARGE_JOBS))) do
    if memory_above(share, extra_bytes) then
      local bytes = redis.call('ZSCORE', K.completed, id) and completed_job_bytes(id) or 0
      ids[#ids + 1], memory.used = bytes > 0 and id or nil, memory.used - bytes
      redis.call('ZREM', key, id)
    end
  end
  if ids[1] then
    local removed = remove_ended(K, 'completed', ids)
    count('trimmed', removed)
    count_dropped('trimmed_early', removed)
  end
end

-- For sweeps. Only queues with large jobs read the memory for it.
local function trim_large_jobs(K)
  if redis.call('EXISTS', PREFIX .. 'index:large') == 1 then
    remove_large_jobs(K, LARGE_RECENT_MS, NO_LARGE_VALUE_ABOVE)
    remove_large_jobs(K, LARGE_UNREAD_MS, DROP_LARGE_ABOVE)
  end
end

-- Returns whether a job may store a large value, after it has made room.
local function make_room_for_value(K, id, share)
  remove_large_jobs(K, LARGE_RECENT_MS, NO_LARGE_VALUE_ABOVE)
  return admit_large_value(id, share)
end

-- Estimates the bytes that removing the oldest `jobs` completed jobs would free.
local function estimate_removable(K, jobs)
  local size, candidates = math.min(jobs, SAMPLE), {}
  for i = 1, size do
    -- One job from each part of the set. A fixed step could meet only one of two kinds of jobs that alternate.
    local rank = text(math.floor((i - 1) * jobs / size) + math.random(math.floor(jobs / size)) - 1)
    candidates[i] = redis.call('ZRANGE', K.completed, rank, rank)[1]
  end
  local _, average = measure_some(candidates, completed_job_bytes)
  return average * jobs
end

-- Looks at up to `limit` of the oldest `jobs` completed jobs, and returns those that free `needed` bytes.
--
-- Jobs under `keep_result` stay listed, so that an operator can delete them. The next call starts behind them:
-- `passed_kept` has the end time of the last one, and how many of them have that time.
local function pick_removable(K, jobs, limit, needed)
  local kept_at, ties = string.match(read_meta().passed_kept or '', '^(%d+) (%d+)$')
  local first = kept_at and redis.call('ZCOUNT', K.completed, '-inf', '(' .. kept_at) + ties or 0
  if first >= jobs then
    first, kept_at = 0, nil
  end
  local entries = redis.call('ZRANGE', K.completed, first, math.min(first + limit, jobs) - 1, 'WITHSCORES')
  local ids, freed = {}, 0
  for i = 1, #entries, 2 do
    local id, ended_at = entries[i], text(tonumber(entries[i + 1]))
    local bytes = completed_job_bytes(id)
    if bytes > 0 then
      ids[#ids + 1], freed = id, freed + bytes
    else
      kept_at, ties = ended_at, ended_at == kept_at and ties + 1 or 1
    end
    if freed >= needed then
      break
    end
  end
  if freed < needed and first + limit >= jobs then
    -- The next call starts at the front, where `keep_result` may have ended.
    kept_at = nil
  end
  redis.call('HSET', K.meta, 'passed_kept', kept_at and kept_at .. ' ' .. ties or '')
  return ids
end

-- Removes the oldest completed jobs. Details may free `expected` bytes. Returns the number of removed jobs,
-- and whether another call may remove more.
local function trim_early(K, limit, recent_ms, expected, refused_bytes)
  local needed = (memory_above(DROP_COMPLETED_ABOVE, refused_bytes) or 0) - expected
  if needed <= 0 or read_meta().keep or read_meta().keep_ms then
    return 0, false
  end
  local jobs = redis.call('ZCOUNT', K.completed, '-inf', removable_before(recent_ms))
  local removable = jobs > 0 and estimate_removable(K, jobs) or 0
  if removable - allowance(refused_bytes) < (memory_above(1, refused_bytes) or 0) then
    -- The refused call would still not fit, so no job goes for it.
    needed, refused_bytes = needed - refused_bytes, 0
  end
  needed = math.min(needed, removable - allowance(refused_bytes), REMOVED_BYTES)
  if needed <= 0 then
    return 0, false
  end
  local removed = remove_ended(K, 'completed', pick_removable(K, jobs, limit, needed))
  if removed > 0 then
    count_dropped('trimmed_early', removed)
  end
  return removed, true
end

-- A full Redis gets a search for each sweep and each refused enqueue. So after a search in vain the next one waits,
-- unless the free memory has shrunk by the allowance. `no_room` has the time and the free bytes.
local function is_search_paused(refused_bytes)
  local at, free = string.match(read_meta().no_room or '', '^(%d+) (-?%d+)$')
  local pause_ms = memory_above(DROP_COMPLETED_ABOVE, refused_bytes) and SHORT_SEARCH_PAUSE_MS or SEARCH_PAUSE_MS
  return NOW - (stored_time(at) or 0) < pause_ms
    and tonumber(free) - (memory.limit - memory.used - refused_bytes) < allowance()
end

-- Returns the number of removed jobs, and whether another call may free more. Only completed jobs go for the sake of
-- `refused_bytes`: what details would free is not known before they are dropped.
local function make_room(K, limit, recent_ms, refused_bytes)
  if is_search_paused(refused_bytes) then
    return 0, false
  end
  local expected = memory_above(DROP_DETAILS_ABOVE) and drop_sampled_details(K) or 0
  local removed, has_more = trim_early(K, limit, recent_ms, expected, refused_bytes)
  if expected == 0 and not has_more then
    redis.call('HSET', K.meta, 'no_room', NOW_TEXT .. ' ' .. text(memory.limit - memory.used))
  end
  return removed, expected > 0 or has_more
end
