-- Tells waiting clients that a job has ended, or was deleted or moved.
--
-- Each client subscribes to one channel. `waiters` in a record lists the clients that wait for the job. They also poll,
-- so a refused write or message only delays them.
-- uses records

local MAX_WAITERS = 100

-- Adds a client to `waiters`, the current value of the field. A full list loses its oldest client.
local function add_waiter(id, waiters, subscriber)
  waiters = waiters or ''
  if string.find(waiters, subscriber, 1, true) then
    return
  end
  local entry = subscriber .. ' '
  -- With `holds`, each script that ends the job calls `free_resources`.
  redis.pcall('HSET', record_key(id), 'holds', '1', 'waiters', string.sub(waiters .. entry, -MAX_WAITERS * #entry))
end

-- The Redis user may lack the permission to publish. That must not stop the transition.
local function notify_waiters(id, waiters)
  redis.call('HDEL', record_key(id), 'waiters')
  for subscriber in string.gmatch(waiters, '%x+') do
    redis.pcall('PUBLISH', 'lf:waiter:' .. subscriber, id)
  end
end
