-- Progress of a bulk operation in one queue, for the scripts in bulk/.
--
-- It is a hash with term, halted, step, source, stage, score, member, collected, found, searched, at, done, changed,
-- changed:<reason>, gone, failed:<kind>, well, again, fault, type, trial, trial:<group>, errors, error:<group>, first,
-- finals, roots, nested, last, next_created, ordered, awaited, running, reads_left and delayed.
-- It is a key of the queue, so that one script can change it together with the queue's jobs.

-- The reply of these scripts: a result code and the current progress.
local function progress_reply(K, result)
  return { result, redis.call('HGETALL', K.progress) }
end

-- The entry of a job in `chosen`: its id and its version. `rev` is not enough, because it starts again when a deleted
-- job's id is enqueued again.
local function entry_of(job)
  return job.id .. ' ' .. text(int_or_zero(job.rev)) .. '.' .. text(int_or_zero(job.created_at))
end

-- Identifies a job as the operator confirmed it. Its own progress keeps the mark: a start, a retry, a page, a step, or
-- the reply of a child. The end of the job changes it, and so does another action, a signal or a debounced request.
local function mark_of(job)
  -- Producers of 1.1.0 do not count `inputs`, but their debounced requests move the due time.
  return table.concat({ job.id, job.created_at or '', job.last_op or '', job.inputs or '',
    ENDED[job.state] and job.state or job.debounce_until and job.scheduled_at or '' }, ' ')
end

-- Returns whether a job runs, and the action can only change it between two attempts.
local function is_busy_for(action, job)
  return job.state == 'running' and action ~= 'cancel' and action ~= 'restart'
end
