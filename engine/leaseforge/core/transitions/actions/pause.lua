-- pause: stops claims from a queue
--
-- Running jobs continue. Enqueue, promotion and recovery continue too. For a second pause see actions/lib/pauses.lua.
--
-- keys guard, meta
-- ARGV[1] until_ms    int  the first sweep after this time resumes the queue; 0: no end
-- ARGV[2] user        text who pauses it, may be empty
-- ARGV[3] may_shorten int  0: a pause with a later end, or without one, stays
-- ARGV[4] reason      text why, may be empty
-- returns ok, already_done (the earlier pause stays), not_found (no such queue)
-- flags allow-oom
-- uses queue, pauses
local function pause(K, A)
  if redis.call('EXISTS', K.meta) == 0 then
    return 'not_found'
  end
  local meta = read_meta()
  local old = meta.paused == '1' and { until_ms = meta.paused_until, user = meta.paused_by, note = meta.pause_note }
  local user, note = merge_pauses(old, { until_ms = A.until_ms, user = A.user, reason = A.reason }, A.may_shorten)
  if not user then
    return 'already_done'
  end
  redis.call('HSET', K.meta, 'paused', '1', 'paused_until', A.until_ms, 'paused_by', user, 'pause_note', note)
  return 'ok'
end
