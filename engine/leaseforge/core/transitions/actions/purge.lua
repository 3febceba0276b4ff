-- purge: ready | scheduled -> deleted
--
-- Deletes up to 200 ready jobs that existed when the operator saw their number: sequence up to `sequence`, ready since
-- `as_of_ms` or before. Newer jobs stay, and so do jobs that were restored since.
-- The caller repeats the call with the returned position until there is none.
-- Jobs that a key limit holds in `scheduled` count as ready. Their chunks come last.
-- A line of ordered jobs is deleted from its back, so that no job of it starts after a gap.
--
-- keys guard, counts, ready, deleted
-- ARGV[1] sequence int   the queue's sequence when the count was shown
-- ARGV[2] as_of_ms int   Redis time when the count was shown
-- ARGV[3] score    text  score where the last chunk ended, -inf for the first chunk, or held
-- ARGV[4] skip     int   entries with that score to skip
-- ARGV[5] action_id text id of the operator's action, stored as last_op
-- ARGV[6] user      text the user who deletes, or empty
-- ARGV[7] erase     int  1: keep nothing
-- returns number deleted, score for the next chunk or empty when done, skip for the next chunk, then of the whole purge: number deleted, number restorable
-- flags allow-oom
-- uses queue, deletion, purge_totals

local CHUNK_SIZE = 200
-- A call deletes and reads at most this many jobs of lines, so that long lines do not block Redis.
local MAX_LINE_DELETIONS = 100
local MAX_LINE_READS = 500
-- The numbers of a line can be a little ahead of the clock.
local LINE_LEAD_MS = 10

-- `found` has a member and a score for each job.
local function is_full_chunk(found)
  return #found == 2 * CHUNK_SIZE
end

local function is_newer(job, bound, as_of)
  -- A held job gets a new `ready_at` when it returns, although it waited all the time.
  local since = job.key and not job.started_at and job.created_at or job.ready_at
  return math.max(int_or_zero(since), int_or_zero(job.restored_at)) > as_of
    or arrival_of(job.seq, job.arrival, job.new_turn) > bound
end

local function is_purgeable(job, bound, as_of)
  return job and (job.state == 'ready' or (job.state == 'scheduled' and job.waits == 'key'))
    and not is_newer(job, bound, as_of)
end

-- Deletes jobs from the back of the lines that have a job in `found`. Returns a reply that repeats the position, or
-- nil if it deleted none.
local function purge_lines(A, found, bound, as_of)
  local purged, restorable, reads, is_done = 0, 0, MAX_LINE_READS, {}
  for i = 1, #found, 2 do
    local id = A.score == 'held' and found[i] or entry_id(found[i])
    local _, key, order = unpack(purged < MAX_LINE_DELETIONS and reads > 0 and read_record(id, 'key', 'order') or {})
    if key and order and not is_done[key] and is_purgeable(load_job(id), bound, as_of) then
      is_done[key] = true
      local last = text(math.max(int_or_zero(order), (as_of + LINE_LEAD_MS) * 1000))
      local line = redis.pcall('ZRANGE', line_key(key), last, '-inf', 'BYSCORE', 'REV', 'LIMIT', 0, reads)
      for _, member in ipairs(ignore_damage(line)) do
        local job = purged < MAX_LINE_DELETIONS and load_job(member)
        reads = reads - 1
        if is_purgeable(job, bound, as_of) then
          purged, restorable = purged + 1, restorable + (discard(job, A.action_id, A.user, A.erase) and 1 or 0)
          count('purged')
        end
      end
    end
  end
  return purged > 0 and { purged, A.score, tonumber(A.skip), restorable } or nil
end

local function purge_held(A, found, bound, as_of, skip)
  local purged, restorable = 0, 0
  for i = 1, #found, 2 do
    local job = load_job(found[i])
    if is_purgeable(job, bound, as_of) and job.state == 'scheduled' then
      purged, restorable = purged + 1, restorable + (discard(job, A.action_id, A.user, A.erase) and 1 or 0)
      count('purged')
    end
  end
  local has_more = is_full_chunk(found) and tonumber(found[#found]) <= NOW + HOLD_MS
  return { purged, has_more and 'held' or '', skip + CHUNK_SIZE - purged, restorable }
end

-- Returns the number of deleted jobs, the score and skip of the next chunk, and the number of restorable jobs.
local function purge_chunk(K, A)
  local bound, as_of, skip = tonumber(A.sequence), tonumber(A.as_of_ms), tonumber(A.skip)
  local found = A.score == 'held'
    and redis.call('ZRANGE', PREFIX .. 'scheduled', skip, skip + CHUNK_SIZE - 1, 'WITHSCORES')
    or redis.call('ZRANGE', K.ready, A.score, '+inf', 'BYSCORE', 'LIMIT', skip, CHUNK_SIZE, 'WITHSCORES')
  local reply = read_meta().ordered and purge_lines(A, found, bound, as_of)
  if reply or A.score == 'held' then
    return reply or purge_held(A, found, bound, as_of, skip)
  end
  local kept, purged, restorable = {}, 0, 0
  local next_score, next_skip = '', 0
  -- A counted job that has taken a new turn since can be behind newer jobs.
  local last_place = math.max(bound, last_new_turn())
  for i = 1, #found, 2 do
    local entry, score = found[i], found[i + 1]
    local seq, id = int_or_zero(string.sub(entry, 1, SEQ_DIGITS)), entry_id(entry)
    if seq > last_place then
      -- Sequences rise within a priority, so all further entries of this priority are newer too.
      next_score = '(' .. score
      break
    end
    local job = load_job(id)
    if not job then
      redis.call('ZREM', K.ready, entry)
      erase_unreadable(id)
      purged = purged + 1
    elseif job.state ~= 'ready' or ready_member(job.seq, id) ~= entry then
      redis.call('ZREM', K.ready, entry)
      count('dropped')
    elseif is_newer(job, bound, as_of) then
      kept[score] = (kept[score] or 0) + 1
    else
      purged, restorable = purged + 1, restorable + (discard(job, A.action_id, A.user, A.erase) and 1 or 0)
    end
  end
  if next_score == '' and is_full_chunk(found) then
    next_score = found[#found]
    next_skip = (kept[next_score] or 0) + (next_score == A.score and skip or 0)
  elseif next_score == '' and read_meta().held then
    next_score = 'held'
  end
  if purged > 0 then
    count('purged', purged)
  end
  return { purged, next_score, next_skip, restorable }
end

local function purge(K, A)
  check_sets(K)
  local purged, score, skip, restorable = unpack(purge_chunk(K, A))
  return { purged, score, skip,
    add_to_purge_totals(A.action_id, A.user, A.as_of_ms .. '-' .. A.sequence, purged, restorable) }
end
