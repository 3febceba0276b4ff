-- read_job: reads one job
--
-- keys guard, running, scheduled, retrying
-- ARGV[1] id      text the job
-- ARGV[2] content int  0: without payload, result and history
-- returns record fields and values, payload, result, history entries, due or lease expiry; or empty
-- flags no-writes
-- uses queue
local function read_job(K, A)
  local id = A[1]
  local key = record_key(id)
  local record = redis.pcall('HGETALL', key)
  if record.err or #record == 0 then
    return {}
  end
  local values, history = { false, false }, {}
  if A[2] ~= '0' then
    values = { read_payload(id), redis.call('MGET', key .. ':out')[1] }
    history = redis.call('LRANGE', key .. ':history', 0, -1)
  end
  local state = redis.call('HGET', key, 'state')
  local score = K[state] and redis.call('ZSCORE', K[state], id) or false
  return { record, values[1], values[2], history, score }
end
