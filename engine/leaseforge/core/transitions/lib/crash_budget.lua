-- Decides what happens to a job after a lost lease or a crashed process. Both count in `recoveries`, never in
-- `failures`: a job that kills its workers must end, and a job whose worker was killed must not lose an attempt.

-- Counts one crash, moves the job to its new state and returns it. More than `limit` crashes make the job dead as
-- poison. `pause` is the backoff in ms; nil returns the job to its old place in `ready` at once. The caller removes the
-- job from `running`, writes the fields given to `set`, and adds the attempt to the history.
local function charge_crash(K, id, job, limit, pause, set)
  local crashes = int_or_zero(job.recoveries) + 1
  set('recoveries', text(crashes))
  if job.cancel_requested == '1' then
    set('finished_at', text(NOW))
    redis.call('ZADD', K.cancelled, NOW, id)
    count('cancelled')
    return 'cancelled'
  end
  if crashes > limit then
    local job_type = job.type or 'unknown'
    set('reason', 'poison')
    set('finished_at', text(NOW))
    set('fp', join_group(K, id, record_error(K, 'poison:' .. job_type, { type = job_type, kind = 'poison' })))
    redis.call('ZADD', K.dead, NOW, id)
    count('dead')
    count_type(K, 'dead', job_type)
    return 'dead'
  end
  if crashes == 2 then
    -- One crash can hit any job of a worker. The second opens an incident.
    local key = PREFIX .. 'crashed'
    ignore_damage(redis.pcall('LPUSH', key, id))
    ignore_damage(redis.pcall('LTRIM', key, 0, 99))
    redis.call('PEXPIRE', key, 3600000)
  end
  if pause then
    redis.call('ZADD', K.retrying, text(NOW + pause), id)
    return 'retrying'
  end
  set('ready_at', text(NOW))
  redis.call('ZADD', K.ready, ready_score(job.priority), ready_member(job.seq, id))
  return 'ready'
end
