-- Progress of a bulk operation in one queue, for the scripts in bulk/.
--
-- It is a hash with term, halted, step, source, stage, score, member, collected, found, searched, at, done, changed,
-- changed:<reason>, gone, failed:<kind>, well, again, fault, type, trial, trial:<group>, errors, error:<group>, first,
-- finals, roots, nested, last, next_created, running, reads_left, delayed, in_history, and the counts of bulk_effects.lua.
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

-- The entry of a job that only the journal has.
local function history_entry(id)
  return id .. ' history'
end

-- Stores the age of the next job, by which the runner merges the `finals` and the `nested` parents of all queues.
local function note_next_job(progress, chosen)
  local entry = redis.call('HGET', progress, 'first') and redis.call('LINDEX', chosen, 0)
  if entry then
    redis.call('HSET', progress, 'next_created', string.match(entry, '%d*$'))
  end
end

-- Returns whether a job runs, and the action can only change it between two attempts.
local function is_busy_for(action, job)
  return job.state == 'running' and action ~= 'cancel' and action ~= 'restart'
end
