-- Cancels a job that may no longer start, because its time `expires_at` has passed.
-- uses state, counters

-- `job` comes from `load_job`. `fields` are written with the change.
local function expire_job(job, fields)
  fields.reason = 'expired'
  change_state(job, 'cancelled', fields)
  count('cancelled')
  count('expired')
end

local function expire_jobs(ids)
  for _, id in ipairs(ids) do
    expire_job(load_job(id), {})
  end
end
