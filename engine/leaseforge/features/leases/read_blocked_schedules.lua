-- read_blocked_schedules: the schedules of a queue that skip their runs because their last job has not ended
--
-- A job whose newest step is a wait does not count: it is meant to take long.
--
-- keys guard, schedules
-- ARGV[1] skips int minimum number of skipped runs since the last job
-- ARGV[2] limit int maximum number of schedules
-- returns per schedule: name, id of the job, skipped runs (at most 50), due time of the first of them
-- flags no-writes
-- uses queue

local function count_skips(name, last_job)
  local skips, since = 0, 0
  for _, id in ipairs(redis.call('LRANGE', PREFIX .. 'runs:' .. name, 0, -1)) do
    local run = id ~= last_job and redis.call('HGET', PREFIX .. 'schedule:' .. name, 'run:' .. id)
    if not run then
      break
    end
    local due, _, outcome = unpack((cmsgpack.unpack(run)))
    if outcome == 'overlap' then
      skips, since = skips + 1, due
    end
  end
  return skips, since
end

local function read_blocked_schedules(K, A)
  local rows = {}
  for _, name in ipairs(redis.call('ZRANGE', K.schedules, '-inf', '(+inf', 'BYSCORE')) do
    local last_job, paused_until = unpack(redis.call('HMGET', PREFIX .. 'schedule:' .. name, 'last_job', 'paused_until'))
    local job = last_job and int_or_zero(paused_until) <= NOW and read_record(last_job, 'step')
    if job and not ENDED[job[1]] and kind_of(job[2] or 'run') == 'run' and #rows < tonumber(A[2]) then
      local skips, since = count_skips(name, last_job)
      if skips >= tonumber(A[1]) then
        rows[#rows + 1] = { name, last_job, skips, since }
      end
    end
  end
  return rows
end
