-- retry: dead -> ready
--
-- An operator runs a dead job again, with another payload if `replace` is 1. Failures and lost leases start again at 0.
-- The number of attempts and the history continue. Finished steps stay: see steps/lib/rewind.lua.
--
-- keys guard, meta, counts, ready, running, dead, wake
-- ARGV[1] id        text  the job
-- ARGV[2] action_id text  id of the operator's action; a repeated id returns already_done
-- ARGV[3] replace   int   1: `payload` replaces the job's payload
-- ARGV[4] payload   bytes the new payload
-- ARGV[5] search    text  JSON list of the search tags of the new payload, or empty
-- ARGV[6] from_step text  #number or =name of the first step to run again, or empty
-- returns answer (ok, already_done, not_found, conflict, refused), the job's state, holder of its unique key or empty; traced transitions, if any
-- flags allow-oom
-- uses queue, replay
local function retry(K, A)
  check_sets(K)
  return replay(K, A.id, A.action_id, { dead = true }, A.from_step, A.replace == '1' and A.payload or nil, A.search)
end
