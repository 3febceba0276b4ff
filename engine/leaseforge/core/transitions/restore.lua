-- restore: deleted -> the state before the deletion
--
-- The job gets its old place: its position in `ready`, its due time or the time of its end. A job that has not ended
-- takes its unique key again. If another live job holds that key, it stays deleted.
--
-- keys guard, counts, ready, running, scheduled, retrying, completed, cancelled, dead, deleted, groups, wake
-- ARGV[1] id        text the job
-- ARGV[2] action_id text id of the operator's action; a repeated id returns already_done
-- returns answer (ok, already_done, not_found, conflict), the job's state, the job that holds its unique key
-- flags allow-oom
-- uses queue
local RESTORABLE = { ready = true, scheduled = true, retrying = true, completed = true, cancelled = true, dead = true }

-- Puts a dead job back into its error group, which may have been removed meanwhile.
local function rejoin_group(K, id, died_at)
  local values = read_record(id, 'fp', 'type', 'error_kind', 'reason', 'error')
  local cause = { type = values[3], kind = values[4] or values[5], message = values[6] }
  redis.call('HSET', record_key(id), 'fp', join_group(K, id, values[2] or 'unknown', cause, died_at))
end

local function restore(K, A)
  check_sets(K)
  local id, action_id = A[1], A[2]
  local values = read_record(id, 'was', 'last_op', 'type', 'rev', 'priority', 'seq', 'due', 'finished_at', 'unique_key',
    'holds')
  if not values then
    return { 'not_found', '', '' }
  end
  local state, was, last_op, job_type, rev, priority, seq, due, finished_at, unique_key, holds = unpack(values)
  if state ~= 'deleted' then
    return { last_op == action_id and 'already_done' or 'conflict', state, '' }
  end
  if not RESTORABLE[was] then
    return { 'conflict', state, '' }
  end
  if holds and not ENDED[was] then
    local holder = unique_key and unique_holder(id, unique_key)
    if holder then
      return { 'conflict', state, holder }
    end
    retake_holds(id, 'deleted')
    if redis.call('HGET', record_key(id), 'waits') == 'key' then
      -- Its key may have a free slot by now. The next claim decides.
      was = 'ready'
      redis.call('HDEL', record_key(id), 'waits')
    end
  end
  local score = was == 'ready' and ready_score(priority) or text(int_or_zero(due or finished_at))
  if was == 'dead' then
    rejoin_group(K, id, score)
  end
  redis.call('ZREM', K.deleted, id)
  redis.call('ZADD', K[was], score, was == 'ready' and ready_member(seq, id) or id)
  redis.call('HDEL', record_key(id), 'was', 'due', 'deleted_at', 'deleted_by')
  redis.call('HSET', record_key(id), 'state', was, 'last_op', action_id, 'rev', plus_one(rev))
  changed(id)
  count_state(job_type, 'deleted', was)
  count('restored')
  wake_if_claimable(K)
  return { 'ok', was, '' }
end
