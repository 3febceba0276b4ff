-- Cancels a job that may no longer start, because its time `expires_at` has passed.
-- uses state, counters

-- `job` comes from `load_job`. `fields` are written with the change.
local function expire_job(K, job, fields)
  fields.reason = 'expired'
  if job.reply_as then
    -- The reply to its parent is built from the record, before the fields are written.
    redis.call('HSET', record_key(job.id), 'reason', fields.reason)
  end
  change_state(job, 'cancelled', fields)
  count('cancelled')
  count('expired')
  count_type(K, 'expired', job.type)
end

local function expire_jobs(K, ids)
  for _, id in ipairs(ids) do
    expire_job(K, load_job(id), {})
  end
end
