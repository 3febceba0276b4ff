-- put_wake_token: wakes the worker that has waited longest for a queue
--
-- keys guard, ready, running, wake
-- returns 1
-- flags allow-oom
-- uses notify
local function put_wake_token(K, A)
  wake(K)
  return 1
end
