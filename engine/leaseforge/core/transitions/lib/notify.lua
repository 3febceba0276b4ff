-- Wakes idle workers, and tells busy ones of cancellations.
-- uses settings
-- flush 6 after announce_cancellation: if cancelled_ids then publish_cancellations() end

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

local cancelled_ids

-- Tells workers that the running job `id` must stop. `outbox` stands for cancellations and hooks that wait there.
local function announce_cancellation(id)
  cancelled_ids = cancelled_ids or {}
  cancelled_ids[id] = true
end

-- Every worker gets the message, so a script sends only one: the queue and the ids, separated by spaces.
-- Renewals and sweeps find the same cancellations later, so the Redis user may lack the permission to publish.
local function publish_cancellations()
  local words = { string.match(PREFIX, '{(.-)}') }
  for id in pairs(cancelled_ids) do
    words[#words + 1] = id
  end
  redis.pcall('PUBLISH', 'lf:waiter:workers', table.concat(words, ' '))
end
