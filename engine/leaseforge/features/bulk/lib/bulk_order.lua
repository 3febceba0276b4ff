-- The order in which a bulk operation handles its jobs: it removes from the back, and returns from the front.
--
-- So every point at which it can stop leaves a valid line, and nothing has to be released.
-- Jobs whose order matters wait in `sorted` until the search ends. Each member is a sort key and an entry of `chosen`.
-- uses queue

local REMOVALS = { cancel = true, delete = true }
-- A sort key is a group of 8 characters and a place of 16 digits.
local FIRST_GROUP, ANY_LINE, SORT_KEY_LENGTH, LAST_PLACE = 'first...', 'any line', 24, 9e15

-- Returns the sort key of a job, or nil if its order does not matter.
--
-- A removal must let no job start. So it begins with the jobs that wait for others, the oldest first, because a parent
-- is older than its children. Plain jobs follow, then each line from its back. Running jobs are last: each frees a slot.
local function sort_key_of(job, action)
  local group, place = ANY_LINE, nil
  if job.key and job.order then
    -- A job that has started has a negative score.
    place = math.max(0, int_or_zero(redis.pcall('ZSCORE', line_key(job.key), job.id) or job.order))
    -- A move takes one line after another: see `delay_next_job` in bulk_act.lua.
    group = action == 'move' and redis.sha1hex(job.key) or group
  elseif REMOVALS[action] and job.state == 'running' then
    place = 0
  elseif REMOVALS[action] and (job.waits == 'batch' or job.waits == 'children') then
    group, place = FIRST_GROUP, int_or_zero(job.created_at)
  end
  return place and string.format('%.8s%016d', group, REMOVALS[action] and LAST_PLACE - place or place)
end

-- Moves the next jobs from `sorted` to the list: the first group to its front, all others to its end.
local function list_sorted_jobs(K)
  local front, back = {}, {}
  for _, member in ipairs(redis.call('ZRANGE', K.sorted, 0, 499)) do
    local part = string.sub(member, 1, #FIRST_GROUP) == FIRST_GROUP and front or back
    part[#part + 1] = string.sub(member, SORT_KEY_LENGTH + 1)
  end
  if front[1] then
    redis.call('LPUSH', K.chosen, unpack(front))
    redis.call('HINCRBY', K.progress, 'first', #front)
  end
  if back[1] then
    redis.call('RPUSH', K.chosen, unpack(back))
  end
  redis.call('ZREMRANGEBYRANK', K.sorted, 0, 499)
end
