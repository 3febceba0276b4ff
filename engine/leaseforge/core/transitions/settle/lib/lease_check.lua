-- Tells whether a running job has lost its lease. It writes nothing, so queries can use it.
-- uses records

-- False while workers get time to renew after an outage: see recover.lua.
local function has_lost_lease(K, id)
  if tonumber(redis.call('ZSCORE', K.running, id) or 0) > NOW then
    return false
  end
  local meta = redis.call('HMGET', K.meta, 'recover_from', 'lease_ms')
  return NOW >= (stored_time(meta[1], int_or_zero(meta[2])) or 0)
end
