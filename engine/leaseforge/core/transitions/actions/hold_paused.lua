-- hold_paused: ready -> scheduled
--
-- Looks at 200 ready jobs, and holds those whose key is paused. The caller repeats the call with the returned position.
-- Claims shift the jobs meanwhile, so it may miss some. The claim that meets them holds them.
--
-- keys guard, ready, scheduled
-- ARGV[1] skip int ready jobs to skip
-- returns the next value of `skip`, or -1 after the last job
-- flags allow-oom
-- uses queue

local PAGE_SIZE = 200

local function hold_paused(K, A)
  check_sets(K)
  local skip, meta = tonumber(A.skip), read_meta()
  local entries = meta.paused_keys and redis.call('ZRANGE', K.ready, skip, skip + (PAGE_SIZE - 1), 'WITHSCORES') or {}
  local held = hold_paused_jobs(K, meta, entries, 1)
  return #entries == 2 * PAGE_SIZE and skip + PAGE_SIZE - held or -1
end
