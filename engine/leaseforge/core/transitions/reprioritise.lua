-- reprioritise: changes the priority of a ready, scheduled or retrying job
--
-- The job keeps its sequence and its due time. One that waits for its key becomes ready, so that the next claim sorts it
-- among the other jobs of its key.
--
-- keys guard, ready, running, scheduled, wake
-- ARGV[1] id        text the job
-- ARGV[2] action_id text id of the operator's action; a repeated id returns already_done
-- ARGV[3] priority  int  the new priority
-- returns answer (ok, already_done, not_found, conflict), the job's state
-- flags allow-oom
-- uses waiting
local function reprioritise(K, A)
  local id, action_id, priority = A[1], A[2], A[3]
  local job, reply = read_waiting(K, id, action_id)
  if not job then
    return reply
  end
  local state = job.state
  if job.holds then
    release_holds(id, state, state)
  end
  if job.waits == 'key' then
    state = 'ready'
    redis.call('ZREM', K.scheduled, id)
    redis.call('HDEL', record_key(id), 'waits')
    count_state(job.type, job.state, state)
  end
  redis.call('HSET', record_key(id), 'state', state, 'priority', priority, 'last_op', action_id, 'rev', job.next_rev)
  if state == 'ready' then
    redis.call('ZADD', K.ready, ready_score(priority), ready_member(job.seq, id))
    wake_if_claimable(K)
  end
  changed(id)
  return { 'ok', state }
end
