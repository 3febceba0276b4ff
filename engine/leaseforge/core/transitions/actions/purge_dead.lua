-- purge_dead: dead -> deleted
--
-- Deletes up to `limit` jobs that died before `before_ms`, oldest first. A job that was retried and died again later
-- stays, and so does one that was restored since.
--
-- keys guard, counts, dead, deleted
-- ARGV[1] before_ms int Redis time
-- ARGV[2] limit     int maximum number of jobs, 1 to 200
-- ARGV[3] action_id text id of the operator's action, stored as last_op
-- ARGV[4] user      text the user who deletes, or empty
-- ARGV[5] erase     int  1: keep nothing
-- ARGV[6] skip      int  number of restored jobs that earlier calls have kept
-- returns number of entries read, number of restored jobs kept, then of the whole purge: number deleted, number restorable
-- flags allow-oom
-- uses queue, deletion, purge_totals
local function purge_dead(K, A)
  check_sets(K)
  local entries = redis.call('ZRANGE', K.dead, '-inf', '(' .. A.before_ms, 'BYSCORE', 'LIMIT', A.skip, A.limit)
  local purged, restorable, kept = 0, 0, 0
  for _, id in ipairs(entries) do
    local job = load_job(id)
    if job and job.state ~= 'dead' then
      -- The job is in another state, so only this wrong entry is removed, never the job.
      redis.call('ZREM', K.dead, id)
      count('dropped')
    elseif job and int_or_zero(job.restored_at) >= tonumber(A.before_ms) then
      kept = kept + 1
    else
      purged = purged + 1
      if not job then
        redis.call('ZREM', K.dead, id)
        erase_unreadable(id)
      elseif discard(job, A.action_id, A.user, A.erase) then
        restorable = restorable + 1
      end
    end
  end
  if purged > 0 then
    count('purged', purged)
  end
  return { #entries, kept, add_to_purge_totals(A.action_id, A.user, A.before_ms, purged, restorable) }
end
