-- restart: running -> ready | cancelled
--
-- Ends a lease for an operator. The token becomes void, so the old worker is fenced and stops the attempt when it next
-- renews the lease. The job returns to its old place. This counts as a release, not as a failure or a lost lease.
-- A job that an operator has cancelled becomes cancelled.
--
-- keys guard, counts, ready, running, cancelled, wake
-- ARGV[1] id        text the job
-- ARGV[2] action_id text id of the operator's action; a repeated id returns already_done
-- ARGV[3] attempt   int  the attempt to end; 0: any. A later attempt is a conflict
-- returns answer (ok, already_done, not_found, conflict), the job's state
-- flags allow-oom
-- uses queue
local function restart(K, A)
  check_sets(K)
  local id, action_id, attempt = A[1], A[2], tonumber(A[3])
  local values = read_record(id, 'last_op', 'token', 'attempts', 'worker', 'started_at', 'cancel_requested', 'type',
    'priority', 'seq', 'releases', 'holds', 'rev')
  if not values then
    return { 'not_found', '' }
  end
  local before, last_op, token, attempts, worker, started_at, cancel_requested, job_type, priority, seq, releases, holds,
    rev = unpack(values)
  if last_op == action_id then
    return { 'already_done', before }
  end
  if before ~= 'running' or (attempt > 0 and attempt ~= int_or_zero(attempts)) then
    return { 'conflict', before }
  end
  local key, state = record_key(id), cancel_requested and 'cancelled' or 'ready'
  changed(id)
  redis.call('ZREM', K.running, id)
  redis.call('HSET', key, 'state', state, 'token', '', 'last_op', action_id, 'rev', plus_one(rev))
  if cancel_requested then
    redis.call('HDEL', key, 'cancel_requested')
    redis.call('HSET', key, 'finished_at', NOW_TEXT)
    redis.call('ZADD', K.cancelled, NOW_TEXT, id)
    count('cancelled')
  else
    redis.call('HSET', key, 'ready_at', NOW_TEXT, 'releases', plus_one(releases))
    redis.call('ZADD', K.ready, ready_score(priority), ready_member(seq, id))
    count('released')
  end
  add_to_history(id, { n = int_or_zero(attempts), o = 'restarted', w = worker or '',
    f = string.match(token or '', '^%d*'), s = tonumber(started_at) or NOW, e = NOW, k = '', m = '', t = '' })
  if holds then
    release_holds(id, 'running', state)
  end
  count_state(job_type, 'running', state)
  wake_if_claimable(K)
  return { 'ok', state }
end
