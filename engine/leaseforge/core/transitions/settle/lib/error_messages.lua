-- Takes the messages of erased jobs out of the error groups, because they can have personal data.
-- uses records, error_groups

-- error group -> the job whose message it shows, and job -> its groups. Read when a script first erases a job.
local job_of_group, groups_of_job

local function note_source(group, id)
  job_of_group[group] = id
  groups_of_job[id] = groups_of_job[id] or {}
  table.insert(groups_of_job[id], group)
end

local function read_sources()
  job_of_group, groups_of_job = {}, {}
  for group, id in pairs(by_name(ignore_damage(redis.pcall('HGETALL', MESSAGE_SOURCES)))) do
    note_source(group, id)
  end
end

-- The group shows the error of its newest dead job instead, or no message.
local function replace_message(group)
  local key = PREFIX .. 'error:' .. group
  local message = redis.pcall('HGET', key, 'message')
  if type(message) ~= 'string' or message == '' then
    return
  end
  local id = ignore_damage(redis.pcall('ZRANGE', PREFIX .. 'index:error:' .. group, -1, -1))[1]
  local job = id and read_record(id, 'error')
  redis.call('HSET', key, 'message', job and job[2] and string.match(job[2], '^[^\n]*') or '')
  if job then
    ignore_damage(redis.pcall('HSET', MESSAGE_SOURCES, group, id))
    note_source(group, id)
  else
    ignore_damage(redis.pcall('HDEL', MESSAGE_SOURCES, group))
  end
end

-- Call it after the job has left its error group. `group` is that group, if the job was dead.
local function erase_messages(id, group)
  if not job_of_group then
    read_sources()
  end
  for _, each in ipairs(groups_of_job[id] or {}) do
    replace_message(each)
  end
  -- A group without an entry in `error:jobs` may show this job's message.
  if group and not job_of_group[group] then
    replace_message(group)
  end
end
