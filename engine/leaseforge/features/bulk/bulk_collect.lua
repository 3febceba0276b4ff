-- bulk_collect: collects the next jobs of a queue that match the query of a bulk operation
--
-- Reads the next `limit` entries. Stores the id and revision of the jobs that match and were in their state at
-- `as_of_ms`. No job is changed. The position is stored in the same call, so that a repeated round does nothing,
-- and another server can continue.
--
-- The first 5 jobs of each error go to the front of the list, so that a trial run covers each error.
--
-- A source is a list of sets that together have all matching jobs. The first round chooses the smallest source.
--
-- keys guard, progress, chosen, seen
-- ARGV[1] term     int     the runner's term; an earlier one is refused
-- ARGV[2] step     int     number of this round
-- ARGV[3] as_of_ms int     Redis time at which the operation was created
-- ARGV[4] limit    int     number of entries, 1 to 100
-- ARGV[5] max_jobs int     jobs that may still be collected
-- ARGV[6] matcher  msgpack the query, see job_search.lua
-- ARGV[7] sources  msgpack lists of names of sets
-- ARGV[8] keep_ms  int     retention of the progress
-- returns answer (ok, already_done, fenced), fields and values of the progress
-- flags allow-oom
-- uses queue, job_search, bulk_progress

-- The field that holds when a job entered its state. For other states it is finished_at.
local ENTERED = { ready = 'ready_at', running = 'started_at', retrying = 'started_at', scheduled = 'created_at',
  deleted = 'deleted_at' }

-- The same as TRIAL_PER_ERROR in model.py.
local TRIAL_PER_ERROR = 5
-- Further errors of a queue are not counted, because every reply has the counts.
local MAX_ERRORS = 100

-- Returns the job's id and version, or nil if it entered its state after `as_of`. Adds type and error to `job`.
local function chosen_entry(job, as_of)
  local record = read_record(job.id, 'rev', 'created_at', ENTERED[job.state] or 'finished_at', 'type', 'fp')
  job.type, job.fp = record[5] or '', job.state == 'dead' and record[6]
  local entered_at = record[4]
  if job.state == 'retrying' then
    -- Only the history has the end of the last attempt.
    local last = ignore_damage(redis.pcall('LINDEX', record_key(job.id) .. ':history', -1))
    local is_ok, attempt = pcall(cmsgpack.unpack, last)
    entered_at = is_ok and type(attempt) == 'table' and attempt.e or entered_at
  end
  return int_or_zero(entered_at) <= as_of and job.id .. ' ' .. version_of(record[2], record[3]) or nil
end

local function smallest_source(sources)
  local best, best_size = 1, math.huge
  for number, names in ipairs(sources) do
    local size = 0
    for _, name in ipairs(names) do
      local key = PREFIX .. name
      size = size + (string.sub(key, 1, #RECORDS) == RECORDS and 1 or redis.call('ZCARD', key))
    end
    if size < best_size then
      best, best_size = number, size
    end
  end
  return best
end

-- Reads up to `limit` entries of the current set, adds the matching jobs to `walk.entries`, and moves the position.
local function collect_from_set(K, walk, limit)
  local name = walk.sets[walk.stage + 1]
  local key, is_index = PREFIX .. name, string.sub(name, 1, 6) == 'index:'
  -- Lease renewals change the order of running jobs, and a job can have several of the tags.
  local can_repeat = name == 'running' or (#walk.sets > 1 and string.sub(name, 1, 10) == 'index:tag:')
  local found = entries_after(key, false, walk.score, walk.member, limit)
  local is_at_end = #found < 2 * limit
  for i = 1, #found, 2 do
    -- These sets are sorted by arrival, so all further jobs came later.
    if (is_index or ENDED[name] or name == 'deleted') and tonumber(found[i + 1]) > walk.as_of then
      is_at_end = true
      break
    end
    if #walk.entries == walk.max_jobs then
      return
    end
    walk.member, walk.score, walk.searched = found[i], found[i + 1], walk.searched + 1
    local job = match_job(walk.matcher, member_id(key, walk.member))
    local entry = job and chosen_entry(job, walk.as_of)
    if entry and not (can_repeat and (walk.seen[job.id] or redis.call('SISMEMBER', K.seen, job.id) == 1)) then
      walk.entries[#walk.entries + 1] = { text = entry, type = job.type, error = job.fp }
      walk.seen[job.id] = can_repeat or nil
    end
  end
  if is_at_end then
    walk.stage, walk.score, walk.member = walk.stage + 1, '', ''
  end
end

-- Counts a job of an error. Returns whether it is one of the first.
local function count_error(K, group)
  local field = 'error:' .. group
  if redis.call('HEXISTS', K.progress, field) == 0 and redis.call('HINCRBY', K.progress, 'errors', 1) > MAX_ERRORS then
    return false
  end
  return redis.call('HINCRBY', K.progress, field, 1) <= TRIAL_PER_ERROR
end

-- Adds the jobs to the list, and stores their type if all have the same.
local function store_entries(K, entries)
  local progress = redis.call('HMGET', K.progress, 'trial', 'type', 'found')
  local trial_size, trial, rest = int_or_zero(progress[1]), {}, {}
  local common_type = int_or_zero(progress[3]) == 0 and entries[1].type or progress[2]
  for _, entry in ipairs(entries) do
    table.insert(entry.error and count_error(K, entry.error) and trial or rest, entry.text)
    common_type = entry.type == common_type and common_type or ''
  end
  redis.call('HSET', K.progress, 'trial', text(trial_size + #trial), 'type', common_type)
  if #trial > 0 then
    local earlier = trial_size > 0 and redis.call('LRANGE', K.chosen, 0, trial_size - 1) or {}
    redis.call('LTRIM', K.chosen, trial_size, -1)
    for _, part in ipairs({ trial, earlier }) do
      for i = #part, 1, -1 do
        redis.call('LPUSH', K.chosen, part[i])
      end
    end
  end
  if #rest > 0 then
    redis.call('RPUSH', K.chosen, unpack(rest))
  end
end

local function bulk_collect(K, A)
  local progress = redis.call('HMGET', K.progress, 'term', 'step', 'source', 'stage', 'score', 'member')
  if int_or_zero(progress[1]) > int_or_zero(A[1]) then
    return progress_reply(K, 'fenced')
  end
  if int_or_zero(progress[2]) ~= int_or_zero(A[2]) then
    return progress_reply(K, 'already_done')
  end
  redis.call('LLEN', K.chosen)
  local sources, remaining = cmsgpack.unpack(A[7]), tonumber(A[4])
  local source = tonumber(progress[3]) or smallest_source(sources)
  local walk = { sets = sources[source], stage = int_or_zero(progress[4]), score = progress[5] or '',
    member = progress[6] or '', matcher = cmsgpack.unpack(A[6]), as_of = tonumber(A[3]), max_jobs = tonumber(A[5]),
    entries = {}, seen = {}, searched = 0 }
  while remaining > 0 and walk.stage < #walk.sets and #walk.entries < walk.max_jobs do
    local before = walk.searched
    collect_from_set(K, walk, remaining)
    remaining = remaining - math.max(1, walk.searched - before)
  end

  local is_collected = walk.stage >= #walk.sets
  if #walk.entries > 0 then
    store_entries(K, walk.entries)
  end
  redis.call('HINCRBY', K.progress, 'found', #walk.entries)
  redis.call('HINCRBY', K.progress, 'searched', walk.searched)
  redis.call('HINCRBY', K.progress, 'step', 1)
  redis.call('HSET', K.progress, 'term', A[1], 'source', source, 'stage', walk.stage, 'score', walk.score,
    'member', walk.member, 'collected', is_collected and '1' or '')
  for id in pairs(walk.seen) do
    redis.call('SADD', K.seen, id)
  end
  if is_collected then
    redis.call('UNLINK', K.seen)
  end
  for _, key in ipairs({ K.progress, K.chosen, K.seen }) do
    redis.call('PEXPIRE', key, A[8])
  end
  return progress_reply(K, 'ok')
end
