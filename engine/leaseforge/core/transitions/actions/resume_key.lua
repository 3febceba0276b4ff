-- resume_key: allows claims of the jobs with a paused key again
--
-- keys guard, meta, ready, running, scheduled, wake
-- ARGV[1] key text the key
-- returns ok, already_done (it was not paused), not_found (no such queue)
-- flags allow-oom
-- uses queue
local function resume_key(K, A)
  check_sets(K)
  if redis.call('EXISTS', K.meta) == 0 then
    return 'not_found'
  end
  local meta = read_meta()
  if not meta['paused:' .. A.key] then
    return 'already_done'
  end
  redis.call('HINCRBY', K.meta, 'seq', 0)
  end_key_pause(K, meta, A.key)
  return_held_jobs(K, meta)
  wake_if_claimable(K)
  return 'ok'
end
