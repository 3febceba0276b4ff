-- Wakes idle workers.
-- uses settings

-- Wakes one idle worker: idle workers block on this list. It never holds more than one token. A wrong type is ignored
-- here; the waiting workers report it.
local function wake(K)
  if ignore_damage(redis.pcall('LLEN', K.wake)) == 0 then
    redis.call('RPUSH', K.wake, '1')
  end
end

-- Set by `exchange` while it settles and promotes: its claim wakes a worker if jobs are left.
local wakes_later = false

-- Wakes one idle worker if a job can be claimed now.
local function wake_if_claimable(K)
  if not wakes_later and redis.call('ZCARD', K.ready) > 0 and claim_limit(K, 1) > 0 then
    wake(K)
  end
end
