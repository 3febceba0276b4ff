-- renew: running -> running, with a later lease expiry
--
-- Renews up to 200 leases, each only with its token. An expired lease can be renewed until `recover` has taken the job.
--
-- keys guard, meta, counts, running
-- ARGV[1] lease_ms int length of the lease from now
-- ARGV[2...] id text | token text
-- returns per job: ok, cancelled (renewed, but the handler should stop), already_done, fenced
-- flags allow-oom
-- uses queue
local function renew(K, A)
  local lease = tonumber(A.lease_ms)
  local longest = int_or_zero(redis.call('HGET', K.meta, 'lease_ms'))
  local replies, scores, expiry = {}, {}, text(NOW + lease)
  for i = 1, #A.id do
    local id, token = A.id[i], A.token[i]
    local values = read_record(id, 'token', 'settled', 'cancel_requested')
    if values and values[1] == 'running' and values[2] == token then
      replies[#replies + 1] = values[4] == '1' and 'cancelled' or 'ok'
      scores[#scores + 1] = expiry
      scores[#scores + 1] = id
    elseif values and values[3] == token then
      replies[#replies + 1] = 'already_done'
    else
      replies[#replies + 1] = 'fenced'
      count('fenced')
    end
  end
  if #scores > 0 then
    redis.call('ZADD', K.running, unpack(scores))
    if lease > longest then
      redis.call('HSET', K.meta, 'lease_ms', text(lease))
    end
  end
  return replies
end
