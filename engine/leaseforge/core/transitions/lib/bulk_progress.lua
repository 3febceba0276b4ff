-- Progress of a bulk operation in one queue, for the scripts in bulk/.
--
-- It is a hash with term, halted, step, source, stage, score, member, collected, found, searched, at, done, changed,
-- gone, failed:<kind>, well, again, fault, type, trial, errors and error:<group>.
-- It is a key of the queue, so that one script can change it together with the queue's jobs.

-- The reply of these scripts: a result code and the current progress.
local function progress_reply(K, result)
  return { result, redis.call('HGETALL', K.progress) }
end

-- Identifies one version of a job. `rev` is not enough, because it starts again when a deleted job's id is enqueued
-- again.
local function version_of(rev, created_at)
  return text(int_or_zero(rev)) .. '.' .. text(int_or_zero(created_at))
end
