-- The order in which a bulk operation handles its jobs: it removes from the back, and returns from the front.
--
-- So every point at which it can stop leaves a valid line, and nothing has to be released.
-- Jobs whose order matters wait in `sorted` until the search ends. Each member is a sort key and an entry of `chosen`.
--
-- A removal must let none of its jobs start, so it has phases. The runner ends each in all queues before the next:
--
-- finals  `then` jobs, the oldest first, because a batch is older than the batches in it
-- roots   waiting parents that are not children, and each line from its back. Children and `then` jobs are never ordered
-- nested  waiting parents that are children, the oldest first, because a parent is older than its children
-- (rest)  plain jobs
-- last    running jobs, because each frees a slot
--
-- A retry has `then` jobs in the last phase, the newest first.
-- uses queue, bulk_progress

local REMOVALS = { cancel = true, delete = true }
local REPLAYS = { retry = true, requeue = true }
-- A sort key is a group of 8 characters and a place of 16 digits.
local SORT_KEY_LENGTH, LAST_PLACE = 24, 9e15
-- These groups are pushed to the front of the list one by one, so their highest sort key is handled first.
local FINALS, ROOTS, NESTED = '3 finals', '2 roots.', '1 nested'
local FIRST_PHASES = { [FINALS] = 'finals', [ROOTS] = 'roots', [NESTED] = 'nested' }
local ANY_LINE, LAST = 'any line', 'last....'

local function place_in_line(job)
  -- A job that has started has a negative score.
  return math.max(0, int_or_zero(redis.pcall('ZSCORE', line_key(job.key), job.id) or job.order))
end

-- `waits` is not enough: a parent that an operator has run early goes back to its open wait.
local function has_open_children(job)
  local step = job.step and not ENDED[job.state] and kind_of(job.step) == 'children' and read_step(job.id, job.step)
  return step and step.state == 'waiting'
end

-- Returns the group and the place of a job in a removal, or nil.
local function place_in_removal(job)
  local is_parent = has_open_children(job)
  if job.state == 'running' and not is_parent then
    return LAST, 0
  elseif job.waits == 'batch' and not ENDED[job.state] then
    return FINALS, LAST_PLACE - int_or_zero(job.created_at)
  elseif job.key and job.order then
    return ROOTS, place_in_line(job)
  elseif job.key and job.schedule and is_queued_run(job.id, job.key) then
    -- These runs wait for each other like a line.
    return ROOTS, has_kept_slot(job.id, job.key) and 0 or int_or_zero(job.created_at)
  elseif is_parent then
    return job.reply_as and NESTED or ROOTS, LAST_PLACE - int_or_zero(job.created_at)
  end
end

-- Returns the sort key of a job, or nil if its order does not matter.
local function sort_key_of(job, action)
  local group, place
  if REMOVALS[action] then
    group, place = place_in_removal(job)
  elseif job.key and job.order then
    -- A move takes one line after another: see `delay_next_job` in bulk_act.lua.
    group, place = action == 'move' and redis.sha1hex(job.key) or ANY_LINE, place_in_line(job)
  elseif REPLAYS[action] and job.members then
    group, place = LAST, LAST_PLACE - int_or_zero(job.created_at)
  end
  return group and string.format('%.8s%016d', group, place)
end

local LISTED_PER_CALL = 500

-- Moves the next jobs from `sorted` to the list: the first phases to its front, all others to its end.
local function list_sorted_jobs(K)
  local front, back, sizes = {}, {}, {}
  for _, member in ipairs(redis.call('ZRANGE', K.sorted, 0, LISTED_PER_CALL - 1)) do
    local group = string.sub(member, 1, #LAST)
    local part, phase = FIRST_PHASES[group] and front or back, FIRST_PHASES[group] or group == LAST and 'last'
    part[#part + 1] = string.sub(member, SORT_KEY_LENGTH + 1)
    if phase then
      sizes[phase] = (sizes[phase] or 0) + 1
    end
  end
  for phase, size in pairs(sizes) do
    redis.call('HINCRBY', K.progress, phase, size)
  end
  if front[1] then
    redis.call('LPUSH', K.chosen, unpack(front))
    redis.call('HINCRBY', K.progress, 'first', #front)
    note_next_job(K.progress, K.chosen)
  end
  if back[1] then
    redis.call('RPUSH', K.chosen, unpack(back))
  end
  redis.call('ZREMRANGEBYRANK', K.sorted, 0, LISTED_PER_CALL - 1)
end
