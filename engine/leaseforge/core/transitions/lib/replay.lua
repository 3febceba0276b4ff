-- Runs an ended job again, for `retry` and `requeue`. It goes behind the jobs that are already ready at its priority.
--
-- Returns ok, already_done (the same action was repeated), not_found, or conflict: the state does not allow it, the
-- payload is missing, or another live job holds its unique key.
local function replay(K, id, action_id, may_replay, payload, search)
  local key = record_key(id)
  local values = read_record(id, 'last_op', 'priority', 'attempts', 'replays', 'rev', 'fp', 'unique_key', 'holds',
    'traceparent', 'type', 'key', 'payload')
  if not values then
    return { 'not_found', '', '' }
  end
  if values[2] == action_id then
    return { 'already_done', values[1], '' }
  end
  if not may_replay[values[1]] or not (payload or values[13] or redis.call('EXISTS', key .. ':in') == 1) then
    return { 'conflict', values[1], '' }
  end
  local holder = values[8] and unique_holder(id, values[8])
  if holder then
    return { 'conflict', values[1], holder }
  end
  local seq = redis.call('HINCRBY', K.meta, 'seq', 1)
  seq = take_turn(K, read_meta(), id, seq, values[3], values[12])
  persist_job(id)
  redis.call('ZREM', K[values[1]], id)
  if values[1] == 'dead' then
    leave_group(id, values[7])
  end
  if values[9] then
    retake_holds(id, values[1])
  end
  redis.call('HDEL', key, 'failures', 'recoveries', 'error', 'error_kind', 'reason', 'fp', 'finished_at', 'progress',
    'progress_at', 'cancel_requested')
  redis.call('UNLINK', key .. ':out')
  redis.call('HSET', key, 'state', 'ready', 'seq', text(seq), 'ready_at', text(NOW), 'last_op', action_id,
    'attempts_base', text(int_or_zero(values[4])), 'replays', plus_one(values[5]),
    'rev', plus_one(values[6]))
  if payload then
    replace_payload(id, payload)
    unlist_job(id)
    if search == '' then
      redis.call('HDEL', key, 'search')
    else
      redis.call('HSET', key, 'search', search)
    end
    list_job(id)
    if #payload > 16384 then
      redis.call('HSET', key, 'size', #payload)
    else
      redis.call('HDEL', key, 'size')
    end
  end
  redis.call('ZADD', K.ready, ready_score(values[3]), ready_member(seq, id))
  changed(id)
  count_state(values[11], values[1], 'ready')
  trace_transition('replayed:' .. values[1], id, values[10], values[4])
  count('replayed')
  wake_if_claimable(K)
  return { 'ok', 'ready', '', moves }
end
