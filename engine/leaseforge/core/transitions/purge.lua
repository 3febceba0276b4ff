-- purge: ready | scheduled -> deleted
--
-- Deletes up to 200 ready jobs that existed when the operator saw their number: sequence up to `sequence`, ready since
-- `as_of_ms` or before. Newer jobs stay. The caller repeats the call with the returned position until there is none.
-- Jobs that a key limit holds in `scheduled` count as ready. Their chunks come last.
--
-- keys guard, counts, ready, deleted
-- ARGV[1] sequence int   the queue's sequence when the count was shown
-- ARGV[2] as_of_ms int   Redis time when the count was shown
-- ARGV[3] score    text  score where the last chunk ended, -inf for the first chunk, or held
-- ARGV[4] skip     int   entries with that score to skip
-- ARGV[5] action_id text id of the operator's action, stored as last_op
-- ARGV[6] user      text the user who deletes, or empty
-- ARGV[7] erase     int  1: keep nothing
-- returns number deleted, score for the next chunk or empty when done, skip for the next chunk, number restorable
-- flags allow-oom
-- uses queue, deletion
local PURGE_FIELDS = { 'ready_at', 'seq', 'holds', 'arrival', 'waits', 'key', 'started_at', 'created_at' }

local function is_newer(values, bound, as_of)
  local _, ready_at, seq, _, arrival, _, key, started_at, created_at = unpack(values)
  -- A held job gets a new `ready_at` when it returns, although it waited all the time.
  local since = key and not started_at and created_at or ready_at
  return int_or_zero(since) > as_of or math.max(int_or_zero(seq), int_or_zero(arrival)) > bound
end

local function purge_held(K, A, bound, as_of, skip)
  local scheduled, ids, restorable = PREFIX .. 'scheduled', {}, 0
  local found = redis.call('ZRANGE', scheduled, skip, skip + 199, 'WITHSCORES')
  for i = 1, #found, 2 do
    local id, values = found[i], read_record(found[i], unpack(PURGE_FIELDS))
    if values and values[1] == 'scheduled' and values[6] == 'key' and not is_newer(values, bound, as_of) then
      release_holds(id, 'scheduled', 'deleted')
      ids[#ids + 1] = id
      changed(id)
    end
  end
  if #ids > 0 then
    redis.call('ZREM', scheduled, unpack(ids))
    restorable = discard(K, ids, A[5], A[6], A[7])
    count('purged', #ids)
  end
  local has_more = #found == 400 and tonumber(found[400]) <= NOW + HOLD_MS
  return { #ids, has_more and 'held' or '', skip + 200 - #ids, restorable }
end

local function purge(K, A)
  check_sets(K)
  local bound, as_of, skip = tonumber(A[1]), tonumber(A[2]), tonumber(A[4])
  if A[3] == 'held' then
    return purge_held(K, A, bound, as_of, skip)
  end
  local found = redis.call('ZRANGE', K.ready, A[3], '+inf', 'BYSCORE', 'LIMIT', skip, 200, 'WITHSCORES')
  local entries, ids, kept = {}, {}, {}
  local next_score, next_skip, restorable = '', 0, 0
  for i = 1, #found, 2 do
    local entry, score = found[i], found[i + 1]
    local seq, id = int_or_zero(string.sub(entry, 1, 16)), entry_id(entry)
    if seq > bound then
      -- Sequences rise within a priority, so all further entries of this priority are newer too.
      next_score = '(' .. score
      break
    end
    local values = read_record(id, unpack(PURGE_FIELDS))
    local is_its_place = not values or (values[1] == 'ready' and ready_member(values[3], id) == entry)
    if values and is_its_place and is_newer(values, bound, as_of) then
      kept[score] = (kept[score] or 0) + 1
    else
      entries[#entries + 1] = entry
      if is_its_place then
        if values and values[4] then
          release_holds(id, 'ready', 'deleted')
        end
        ids[#ids + 1] = id
        changed(id)
      else
        count('dropped')
      end
    end
  end
  if next_score == '' and #found == 400 then
    next_score = found[400]
    next_skip = (kept[next_score] or 0) + (next_score == A[3] and skip or 0)
  elseif next_score == '' and read_meta().held then
    next_score = 'held'
  end
  if #entries > 0 then
    redis.call('ZREM', K.ready, unpack(entries))
    restorable = discard(K, ids, A[5], A[6], A[7])
    count('purged', #ids)
  end
  return { #ids, next_score, next_skip, restorable }
end
