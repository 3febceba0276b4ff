-- trim: completed | cancelled | dead | deleted -> gone
--
-- Deletes up to `trim_limit` ended jobs, oldest first, that exceed the maximum age or number for their state. The
-- queue's own retention settings override the arguments. Jobs that ended less than `recent_ms` ago are kept, because
-- their producer may still repeat the enqueue: without the record the job would be stored again.
--
-- Beyond `keep`, a completed job with a result stays for ten minutes, because its caller may not have read it yet.
-- The limit is then ten times `keep`. This applies while Redis has room, unless the queue sets `keep`.
--
-- A dead job is unfinished work. Only the queue's own settings remove it.
-- A cancelled job stays until it has cancelled all pages of its children.
--
-- A completed job whose `keep_until` has not passed only leaves its set. Its keys expire at that time.
-- Deleted jobs are erased after a day, or at once while Redis is more than 80 % full.
-- While Redis is short of memory, lib/room.lua frees more.
--
-- keys guard, meta, counts, ready, scheduled, retrying, completed, cancelled, dead, deleted
-- ARGV[1] trim_limit  int maximum number of jobs to remove, 1 to 500
-- ARGV[2] recent_ms   int jobs that ended less than this long ago are kept
-- ARGV[3] age_ms      int maximum age of completed and cancelled jobs
-- ARGV[4] keep        int maximum number of completed, and of cancelled jobs
-- ARGV[5] refused_bytes int size of a call that Redis has refused and that needs room, or 0
-- returns number of jobs removed, 1 to call again at once
-- flags allow-oom
-- uses queue, deletion, removal, room

-- Returns the number of entries that it removed from `deleted`.
local function trim_deleted(K, limit)
  if limit == 0 or redis.call('EXISTS', K.deleted) == 0 then
    return 0
  end
  local before = is_memory_high() and '+inf' or '(' .. text(NOW - KEEP_DELETED_MS)
  local entries, ids = redis.call('ZRANGE', K.deleted, '-inf', before, 'BYSCORE', 'LIMIT', 0, limit), {}
  for _, id in ipairs(entries) do
    local values = read_record(id, 'fp')
    if values and values[1] ~= 'deleted' then
      count('dropped')
    else
      ids[#ids + 1] = id
      erase_messages(id, values and values[2])
    end
  end
  if #entries > 0 then
    redis.call('ZREM', K.deleted, unpack(entries))
    delete_jobs(ids)
  end
  return #entries
end

local KEEP_RESULT_MS = 600000
local RESULTS_FACTOR = 10

-- Returns how many of the oldest completed jobs must go even if they have a result. `excess` jobs are beyond `keep`.
local function count_excess_results(K, excess, keep)
  local old = redis.call('ZCOUNT', K.completed, '-inf', '(' .. text(NOW - KEEP_RESULT_MS))
  return math.max(math.min(excess, old), excess - keep * (RESULTS_FACTOR - 1))
end

-- Like ZRANK, which the Redis users of 2.0.0 may not run.
local function find_rank(key, id)
  local score = redis.call('ZSCORE', key, id)
  for place, other in ipairs(score and redis.call('ZRANGE', key, score, score, 'BYSCORE') or {}) do
    if other == id then
      return redis.call('ZCOUNT', key, '-inf', '(' .. score) + place - 1
    end
  end
end

-- Looks at up to `limit` completed jobs beyond `keep`, and removes those without a result. Returns both numbers.
-- `passed_result` is the last job that has stayed. The next call starts behind it.
local function trim_without_results(K, limit, keep, recent)
  local excess, passed = redis.call('ZCARD', K.completed) - keep, redis.call('HGET', K.meta, 'passed_result')
  local rank = passed and find_rank(K.completed, passed)
  -- It may have run again since.
  local first = rank and rank < excess and rank + 1 or 0
  local last = math.min(first + limit, excess, redis.call('ZCOUNT', K.completed, '-inf', recent))
  if first >= last then
    return 0, 0
  end
  local ids, keys = redis.call('ZRANGE', K.completed, text(first), text(last - 1)), {}
  for i, id in ipairs(ids) do
    keys[i] = record_key(id) .. ':out'
  end
  if redis.call('EXISTS', unpack(keys)) > 0 then
    local without_result = {}
    for i, id in ipairs(ids) do
      if redis.call('EXISTS', keys[i]) == 1 then
        passed = id
      else
        without_result[#without_result + 1] = id
      end
    end
    ids = without_result
    redis.call('HSET', K.meta, 'passed_result', passed)
  end
  return #keys, (remove_ended(K, 'completed', ids))
end

-- This size includes the record. Smaller children stay, because 10,000 of them need at most 40 MB.
local LARGE_CHILD_BYTES = 4096

-- Removes the oldest completed children over LARGE_CHILD_BYTES, to make room for large values. Their parents have the
-- results. Returns the number of removed jobs, and whether another call may remove more.
-- `passed_child` is the last job that has stayed. The next call starts behind it.
local function trim_children(K, limit, recent_ms)
  local passed, ids, freed = redis.call('HGET', K.meta, 'passed_child'), {}, 0
  local first = (passed and find_rank(K.completed, passed) or -1) + 1
  local old = redis.call('ZCOUNT', K.completed, '-inf', removable_before(recent_ms))
  if first >= old then
    return 0, false
  end
  local needed = math.min(memory_above(DROP_LARGE_ABOVE), REMOVED_BYTES)
  for _, id in ipairs(redis.call('ZRANGE', K.completed, text(first), text(math.min(first + limit, old) - 1))) do
    local bytes = (read_record(id, 'reply_as') or {})[2] and completed_job_bytes(id) or 0
    if bytes > LARGE_CHILD_BYTES then
      ids[#ids + 1], freed = id, freed + bytes
    else
      passed = id
    end
    if freed >= needed then
      break
    end
  end
  if passed then
    redis.call('HSET', K.meta, 'passed_child', passed)
  end
  local removed = remove_ended(K, 'completed', ids)
  if removed > 0 then
    memory.used = memory.used - freed
    count_dropped('trimmed_early', removed)
  end
  return removed, freed >= REMOVED_BYTES or (first + limit < old and freed < needed)
end

local function without_cancelling_jobs(ids)
  local others = {}
  for _, id in ipairs(ids) do
    others[#others + 1] = not is_cancelling_children(id) and id or nil
  end
  return others
end

local function trim(K, A)
  check_sets(K)
  local left, removed, recent = tonumber(A.trim_limit), 0, '(' .. text(NOW - tonumber(A.recent_ms))
  local refused_bytes, has_more = tonumber(A.refused_bytes), false
  local own = redis.call('HMGET', K.meta, 'keep_ms', 'keep', 'dead_keep_ms', 'dead_keep')
  for _, state in ipairs({ 'completed', 'cancelled', 'dead' }) do
    local age, keep = own[1] or A.age_ms, own[2] or A.keep
    if state == 'dead' then
      age, keep = own[3], own[4]
    end
    local expired = age and redis.call('ZCOUNT', K[state], '-inf', '(' .. text(NOW - age)) or 0
    local excess = keep and redis.call('ZCARD', K[state]) - keep or 0
    local keeps_results = state == 'completed' and excess > 0 and not own[2] and has_room_for_results()
    local amount = math.min(left, math.max(expired, keeps_results and count_excess_results(K, excess, keep) or excess))
    if amount > 0 then
      local ids = redis.call('ZRANGE', K[state], '-inf', recent, 'BYSCORE', 'LIMIT', 0, amount)
      ids = state == 'cancelled' and without_cancelling_jobs(ids) or ids
      local jobs, is_unfinished = remove_ended(K, state, ids)
      removed, left, has_more = removed + jobs, left - #ids, has_more or is_unfinished
    end
    if keeps_results then
      local seen, jobs = trim_without_results(K, left, keep, recent)
      removed, left = removed + jobs, left - seen
    end
  end
  trim_large_jobs(K)
  local erased = trim_deleted(K, left)
  has_more = has_more or left == erased
  if not has_more and read_meta().large_values and not own[1] and not own[2] and memory_above(DROP_LARGE_ABOVE) then
    local children
    children, has_more = trim_children(K, left - erased, tonumber(A.recent_ms))
    removed = removed + children
  end
  if not has_more and memory_above(DROP_DETAILS_ABOVE, refused_bytes) then
    local early
    early, has_more = make_room(K, left - erased, tonumber(A.recent_ms), refused_bytes)
    removed = removed + early
  end
  if refused_bytes > 0 and not memory_above(1, refused_bytes) then
    -- The call fits. Its sender must not wait for the work of the sweeps.
    has_more = false
  end
  if removed > 0 then
    count('trimmed', removed)
  end
  return { removed + erased, has_more and 1 or 0 }
end
