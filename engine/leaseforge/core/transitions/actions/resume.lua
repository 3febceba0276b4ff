-- resume: allows claims from a paused queue again
--
-- keys guard, meta, ready, running, wake
-- returns ok, already_done (it was not paused), not_found (no such queue)
-- flags allow-oom
-- uses queue
local function resume(K, A)
  check_sets(K)
  if redis.call('EXISTS', K.meta) == 0 then
    return 'not_found'
  end
  local resumed = redis.call('HDEL', K.meta, 'paused') > 0
  redis.call('HDEL', K.meta, 'paused_until', 'paused_by', 'pause_note')
  wake_if_claimable(K)
  return resumed and 'ok' or 'already_done'
end
