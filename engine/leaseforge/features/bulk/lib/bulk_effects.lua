-- Counts what the confirmation of a bulk operation says about its jobs. `BulkCounts` in model.py explains each count.
-- uses queue

-- A parent that has handled the failure of a child, and died of something else, keeps that step.
local function is_stopped_at_children(job)
  return kind_of(job.step) == 'children' and (job.state == 'cancelled' or job.reason == 'step_failed')
end

-- `members` starts with the numbers of open, completed and dead members. A requeue can also repeat completed ones.
local function may_pass_members(job, action)
  return action == 'requeue' or not string.find(job.members, '^0 %d+ 0 ')
end

-- The due time of a job that waits for something is only a deadline.
local function is_due_after(job, time)
  return (job.state == 'scheduled' or job.state == 'retrying') and not job.waits
    and int_or_zero(redis.call('ZSCORE', PREFIX .. job.state, job.id)) > math.max(time, NOW)
end

-- Stores the type of the jobs if all have the same, and adds to the counts. `value` is as in bulk_act.lua.
local function describe_jobs(K, jobs, action, value)
  local common_type, counts = redis.call('HGET', K.progress, 'type') or jobs[1].type or '', {}
  local function count_if(name, applies)
    if applies then
      counts[name] = (counts[name] or 0) + 1
    end
  end
  for _, job in ipairs(jobs) do
    common_type = job.type == common_type and common_type or ''
    count_if('ordered', job.order)
    if ENDED[job.state] then
      count_if('kept', job.keep_until and redis.call('PTTL', record_key(job.id)) >= 0)
      count_if('children', job.reply_as)
      count_if('parents', job.step and is_stopped_at_children(job))
      count_if('final_jobs', job.members and may_pass_members(job, action))
    else
      count_if('awaited', job.reply_as or job.batch_queue)
      count_if('with_hook', job.on_failure)
      count_if('ready', job.state == 'ready' or job.waits == 'key')
    end
    if action == 'reschedule' then
      count_if('earlier', is_due_after(job, int_or_zero(value)))
    elseif action == 'move' then
      count_if('paused', job.key and read_meta()['paused:' .. job.key])
    end
  end
  redis.call('HSET', K.progress, 'type', common_type)
  for name, n in pairs(counts) do
    redis.call('HINCRBY', K.progress, name, n)
  end
end
