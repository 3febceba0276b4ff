-- pin_purge: remembers the first cutoff of a purge request, so that a repeat spares newer jobs
--
-- It also works in a full Redis, because a purge makes room.
--
-- keys guard
-- ARGV[1] request text
-- ARGV[2] cutoff  text
-- returns the first cutoff of the request
-- flags allow-oom
local KEEP_CUTOFF_MS = 86400000

local function pin_purge(K, A)
  return redis.call('SET', 'lf:{sys}:idem:purge:' .. A.request, A.cutoff, 'NX', 'GET', 'PX', KEEP_CUTOFF_MS) or A.cutoff
end
