-- Counts the jobs of a purge across its calls, so that a repeated request reports all of them.
local KEEP_PURGE_TOTALS_MS = 3600000

-- Adds the counts of one call. Returns the numbers of deleted and of restorable jobs of the whole purge.
-- A caller can reuse its action id, so `bound` names the jobs that this purge takes. Users count apart.
local function add_to_purge_totals(action_id, user, bound, purged, restorable)
  local key = PREFIX .. 'idem:purge:' .. action_id .. ':' .. user .. ':' .. bound
  local totals = ignore_damage(redis.pcall('HMGET', key, 'purged', 'restorable'))
  local all_purged, all_restorable = int_or_zero(totals[1]) + purged, int_or_zero(totals[2]) + restorable
  if purged > 0 then
    ignore_damage(redis.pcall('HSET', key, 'purged', text(all_purged), 'restorable', text(all_restorable)))
    redis.call('PEXPIRE', key, KEEP_PURGE_TOTALS_MS)
  end
  return all_purged, all_restorable
end
