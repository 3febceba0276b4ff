-- Records that a job's worker has stopped renewing its lease.
-- uses records, history

local MAX_LOST_JOBS = 100
local KEEP_LOST_MS = 3600000

-- Adds the attempt to the job's history, and lists the job for the page of its worker, which can no longer report it.
-- Call it before the job loses its token.
local function record_lost_lease(job)
  add_to_history(job, { o = 'lost', k = 'lease_lost', m = 'the worker stopped renewing its lease' })
  local key = PREFIX .. 'lost:' .. (job.worker or '')
  ignore_damage(redis.pcall('LPUSH', key, job.id))
  ignore_damage(redis.pcall('LTRIM', key, 0, MAX_LOST_JOBS - 1))
  redis.call('PEXPIRE', key, KEEP_LOST_MS)
end
