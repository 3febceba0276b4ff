-- pause_key: stops claims of the jobs with one key
--
-- Running jobs continue. Jobs that become ready are held at once; hold_paused.lua holds those that are ready already.
-- A second pause replaces the end of the first.
--
-- keys guard, meta
-- ARGV[1] key         text the key
-- ARGV[2] until_ms    int  the first sweep after this time resumes the key; 0: no end
-- ARGV[3] user        text who pauses it, may be empty
-- ARGV[4] limit       int  maximum number of paused keys
-- ARGV[5] may_shorten int  0: a pause with a later end, or without one, stays
-- returns ok, already_done (the earlier pause stays), not_found (no such queue), refused (too many keys)
-- flags allow-oom
-- uses queue
local function pause_key(K, A)
  if redis.call('EXISTS', K.meta) == 0 then
    return 'not_found'
  end
  local field, until_ms, meta = 'paused:' .. A[1], A[2], read_meta()
  if meta[field] and keeps_pause(string.match(meta[field], '^%d*'), until_ms, A[5]) then
    return 'already_done'
  end
  local paused = #list_key_pauses(meta) + (meta[field] and 0 or 1)
  if paused > tonumber(A[4]) then
    return 'refused'
  end
  redis.call('HSET', K.meta, field, until_ms .. ' ' .. A[3], 'paused_keys', text(paused))
  return 'ok'
end
