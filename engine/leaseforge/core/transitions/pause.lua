-- pause: stops claims from a queue
--
-- Running jobs continue. Enqueue, promotion and recovery continue too. A second pause replaces the end of the first.
--
-- keys guard, meta
-- ARGV[1] until_ms    int  the first sweep after this time resumes the queue; 0: no end
-- ARGV[2] user        text who pauses it, may be empty
-- ARGV[3] may_shorten int  0: a pause with a later end, or without one, stays
-- returns ok, already_done (the earlier pause stays), not_found (no such queue)
-- flags allow-oom
-- uses queue
local function pause(K, A)
  if redis.call('EXISTS', K.meta) == 0 then
    return 'not_found'
  end
  local before = redis.call('HMGET', K.meta, 'paused', 'paused_until')
  if before[1] == '1' and keeps_pause(before[2], A[1], A[3]) then
    return 'already_done'
  end
  redis.call('HSET', K.meta, 'paused', '1', 'paused_until', A[1], 'paused_by', A[2])
  return 'ok'
end
