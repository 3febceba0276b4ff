-- pause_key: stops claims of the jobs with one key
--
-- Running jobs continue. Jobs that become ready are held at once; hold_paused.lua holds those that are ready already.
-- For a second pause see actions/lib/pauses.lua.
--
-- keys guard, meta
-- ARGV[1] key         text the key
-- ARGV[2] until_ms    int  the first sweep after this time resumes the key; 0: no end
-- ARGV[3] user        text who pauses it, may be empty
-- ARGV[4] limit       int  maximum number of paused keys
-- ARGV[5] may_shorten int  0: a pause with a later end, or without one, stays
-- ARGV[6] reason      text why, may be empty
-- returns ok, already_done (the earlier pause stays), not_found (no such queue), refused (too many keys)
-- flags allow-oom
-- uses queue, pauses
local function pause_key(K, A)
  if redis.call('EXISTS', K.meta) == 0 then
    return 'not_found'
  end
  local field, note_field, meta = 'paused:' .. A.key, 'pause_note:' .. A.key, read_meta()
  local old = meta[field] and { note = meta[note_field] }
  if old then
    old.until_ms, old.user = split_key_pause(meta[field])
  end
  local user, note = merge_pauses(old, { until_ms = A.until_ms, user = A.user, reason = A.reason }, A.may_shorten)
  if not user then
    return 'already_done'
  end
  local paused = #list_key_pauses(meta) + (meta[field] and 0 or 1)
  if paused > tonumber(A.limit) then
    return 'refused'
  end
  redis.call('HSET', K.meta, field, A.until_ms .. ' ' .. user, note_field, note, 'paused_keys', text(paused))
  return 'ok'
end
