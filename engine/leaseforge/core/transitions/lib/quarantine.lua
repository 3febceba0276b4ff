-- Takes damaged jobs out of the way of the others.
-- uses state, counters, history

-- Makes a job that cannot be read dead, with the reason. The caller removes it from the set that named it. A record of
-- the wrong type is kept as `job:<id>:corrupt`.
local function quarantine(K, id, reason)
  local key = record_key(id)
  if reason == 'record_of_wrong_type' then
    redis.call('RENAME', key, key .. ':corrupt')
  end
  redis.call('HSETNX', key, 'type', 'unknown')
  redis.call('HSETNX', key, 'created_at', NOW_TEXT)
  -- `load_job` refuses a record without a state. The flag `holds` may be lost too.
  local job = by_name(redis.call('HGETALL', key))
  job.id, job.holds = id, true
  local group = record_error(K, reason .. ':' .. job.type, { type = job.type, kind = reason })
  change_state(job, 'dead', { reason = reason, fp = group, token = '' })
  trace_transition('dead:' .. reason, id, job.traceparent, job.attempts)
  count('quarantined')
  count('dead')
end
