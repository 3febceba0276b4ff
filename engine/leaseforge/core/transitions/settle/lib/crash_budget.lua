-- Decides what happens to a job after a lost lease or a crashed process. Both count in `recoveries`, never in
-- `failures`: a job that kills its workers must end, and a job whose worker was killed must not lose an attempt.
--
-- A worker defers a job that its next crash would make dead while it runs another such job. `deferred_at` marks the
-- job until a worker confirms its start.

-- Takes back the attempt of a claimed job that never started. Adds the change to `fields`.
local function undo_attempt(job, fields)
  fields.attempts = text(math.max(0, int_or_zero(job.attempts) - 1))
end

-- Adds the changes that defer a claimed job to `fields`. It gets no entry in its history, which must keep the crashes.
local function defer_job(job, fields, reason)
  if not job.deferred_at then
    fields.deferred_at = NOW_TEXT
    add_note(job.id, reason)
  end
  undo_attempt(job, fields)
end

local MAX_CRASHED_JOBS = 100
local KEEP_CRASHED_MS = 3600000

-- Counts one crash of a running job and changes its state, with `fields`. More than `limit` crashes make the job dead as
-- poison. `pause` is the backoff in ms; nil returns the job to its old place in `ready` at once.
local function charge_crash(K, job, limit, pause, fields)
  local crashes = int_or_zero(job.recoveries) + 1
  fields.recoveries = text(crashes)
  if job.cancel_requested then
    change_state(job, 'cancelled', fields)
    count('cancelled')
  elseif crashes > limit then
    local job_type = job.type or 'unknown'
    fields.reason, fields.fp = 'poison', record_error(K, 'poison:' .. job_type, { type = job_type, kind = 'poison' })
    change_state(job, 'dead', fields)
    count('dead')
    count_type(K, 'dead', job_type)
  else
    change_state(job, pause and 'retrying' or 'ready', fields, pause and text(NOW + pause))
  end
  if (crashes >= 2 or crashes > limit) and not job.cancel_requested then
    -- One crash can hit any job of a worker. The second opens an incident, and each further one keeps it open.
    local key = PREFIX .. 'crashed'
    ignore_damage(redis.pcall('LPUSH', key, job.id))
    ignore_damage(redis.pcall('LTRIM', key, 0, MAX_CRASHED_JOBS - 1))
    redis.call('PEXPIRE', key, KEEP_CRASHED_MS)
  end
end
