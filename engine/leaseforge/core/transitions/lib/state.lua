-- Changes the state of a job, together with its set, `rev`, counts, error group, resources, hook and journal entry.
--
-- A script reads a job with `load_job`, decides, and calls `change_state`. It then counts the event and wakes a worker.
-- Only enqueue, claim (with the held jobs of fairness.lua), promote and the completion in settle write `state`
-- themselves, because they batch the writes of many jobs.
-- uses records, index, journal, resources, error_groups, job_keys, failure_hook

local STATES = { ready = true, running = true, scheduled = true, retrying = true, completed = true, cancelled = true,
  dead = true, deleted = true }

-- `states` are separated by spaces. An empty text allows all.
local function is_in_state(job, states)
  return states == '' or string.find(' ' .. states .. ' ', ' ' .. job.state .. ' ', 1, true) ~= nil
end

-- Writes fields to the record and to `job`; false removes a field. Raises `rev` and names the job in the journal.
local function update_job(job, fields)
  local written, removed = {}, {}
  fields.rev = plus_one(job.rev)
  for name, value in pairs(fields) do
    if value then
      written[#written + 1] = name
      written[#written + 1] = value
    elseif job[name] then
      removed[#removed + 1] = name
    end
    job[name] = value or nil
  end
  redis.call('HSET', record_key(job.id), unpack(written))
  if removed[1] then
    redis.call('HDEL', record_key(job.id), unpack(removed))
  end
  changed(job.id)
end

-- Takes a job out of its set and its error group.
local function leave_set(job)
  local id, from = job.id, job.state
  if STATES[from] then
    redis.call('ZREM', PREFIX .. from, from == 'ready' and ready_member(job.seq, id) or id)
  end
  if from == 'dead' then
    leave_group(id, job.fp)
  elseif from == 'completed' then
    persist_job(id)
  end
end

-- Does the same, and frees the job's resources. `to` is the next state, or `moved`.
local function leave_state(job, to)
  leave_set(job)
  if job.holds and not ENDED[job.state] then
    free_resources(job.id, to)
  end
end

local function enter_state(job, time)
  if job.state == 'ready' then
    redis.call('ZADD', PREFIX .. 'ready', ready_score(job.priority), ready_member(job.seq, job.id))
  else
    redis.call('ZADD', PREFIX .. job.state, time, job.id)
  end
  if job.state == 'dead' then
    join_group(job.id, job.fp, time)
  end
end

-- Moves a job from `load_job` to the state `to`, and writes `fields` like `update_job`. `time` is the job's due time or
-- end time, by default now. A ready job is placed by its `priority` and `seq`. A dead job needs its error group in `fp`.
--
-- Unless `fields` names them, it sets `ready_at` or `finished_at` to now, and removes `waits` from a job that is not
-- deleted. Before an ended job runs again, the caller checks `unique_holder`.
local function change_state(job, to, fields, time)
  local from = job.state
  leave_state(job, to)
  if job.holds and ENDED[from] and not ENDED[to] then
    retake_resources(job.id, from)
  end
  local stamp = to == 'ready' and 'ready_at' or (ENDED[to] and to ~= 'deleted' and 'finished_at')
  if stamp and fields[stamp] == nil then
    fields[stamp] = NOW_TEXT
  end
  if to ~= 'deleted' then
    fields.waits = fields.waits or false
  end
  fields.state, fields.cancel_requested = to, false
  update_job(job, fields)
  enter_state(job, time or NOW_TEXT)
  count_state(job.type, from, to)
  if job.on_failure and (to == 'dead' or to == 'cancelled') and from and not ENDED[from] then
    enqueue_hook(job)
  end
end
