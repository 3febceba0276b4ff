-- resume: allows claims from a paused queue again
--
-- KEYS[1] guard   none never exists, see lib/queue.lua
-- KEYS[2] meta    hash settings, last sequence, next fencing number, sweep times
-- KEYS[3] ready   zset claimable jobs
-- KEYS[4] running zset id -> lease expiry
-- KEYS[5] wake    list one token at most, wakes one idle worker
-- returns ok, already_done (it was not paused), not_found (no such queue)
-- flags allow-oom
-- uses queue
local function resume(K, A)
  check_sets(K)
  if redis.call('EXISTS', K.meta) == 0 then
    return 'not_found'
  end
  local resumed = redis.call('HDEL', K.meta, 'paused', 'paused_until', 'paused_by') > 0
  wake_if_claimable(K)
  return resumed and 'ok' or 'already_done'
end
