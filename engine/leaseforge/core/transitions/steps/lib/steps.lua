-- Reads and changes the steps of a job, in the hash `job:<id>:steps`. A step is named `<kind>:<name>`.
--
-- The first outcome of a step stands, except a rejected signal. Only rewind.lua removes one.
-- A damaged step counts as missing.
-- uses records, settings, index, notify, journal, batch, memory
-- flush 0 after end_wait: if has_resumed_job then wake({ wake = PREFIX .. 'wake' }) end

-- model/steps.py has the same number.
local MAX_STEP_BYTES = 33554432

local has_resumed_job = false

local function steps_key(id)
  return record_key(id) .. ':steps'
end

local function kind_of(field)
  return string.match(field, '^%a*')
end

local function read_step_value(id, field)
  local value = ignore_damage(redis.pcall('HGET', steps_key(id), field))
  return type(value) == 'string' and value
end

-- A step has its number `n`, its `state`, and the times `started` and `ended`. A wait also has its deadline `due`, and
-- may have more: see "Steps" in the Redis layout.
local function unpack_step(packed)
  local step = unpack_table(packed)
  return step and type(step.n) == 'number' and step or nil
end

local function read_step(id, name)
  return unpack_step(read_step_value(id, name))
end

-- The record gets the counts of a wait for children, so that each read of the job has them.
local function write_step(id, name, step)
  redis.call('HSET', steps_key(id), name, cmsgpack.pack(step))
  if step.size and step.state == 'waiting' then
    local counts = string.format('%d %d %d', int_or_zero(step.size), int_or_zero(step.open), int_or_zero(step.failures))
    ignore_damage(redis.pcall('HSET', record_key(id), 'children', counts))
  elseif step.size then
    ignore_damage(redis.pcall('HDEL', record_key(id), 'children'))
  end
end

-- Returns the steps of a job by name, and the names of all fields. `kinds` is a set; the default has all kinds.
local function read_all_steps(id, kinds)
  kinds = kinds or { run = true, sleep = true, signal = true, approval = true, children = true }
  local steps, names, fields = {}, {}, ignore_damage(redis.pcall('HKEYS', steps_key(id)))
  for _, field in ipairs(fields) do
    names[#names + 1] = kinds[kind_of(field)] and field or nil
  end
  for i, packed in ipairs(names[1] and redis.call('HMGET', steps_key(id), unpack(names)) or {}) do
    steps[names[i]] = unpack_step(packed)
  end
  return steps, fields
end

-- model/limits.py has the same number, as MAX_READ_BYTES.
local MAX_READ_BYTES = 1048576
local MAX_READ_FIELDS = 3000

-- Returns whether one script may read all steps of a job with their values.
local function has_small_steps(id, step_bytes)
  return int_or_zero(step_bytes) <= MAX_READ_BYTES and int_or_zero(ignore_damage(redis.pcall('HLEN', steps_key(id))))
    <= MAX_READ_FIELDS and not read_step_value(id, 'todo') and not read_step_value(id, 'staged1')
end

local CHANGING_FIELDS = { run = true, sleep = true, signal = true, approval = true, children = true, unused = true,
  todo = true }

-- Returns the fields that change in place with their values, and the names of all fields. read_step_values.lua reads
-- the other values later. As long as they exist, they belong to this outline.
local function read_outline(id)
  local flat, fields = {}, redis.call('HKEYS', steps_key(id))
  for _, field in ipairs(fields) do
    if CHANGING_FIELDS[kind_of(field)] then
      flat[#flat + 1] = field
      flat[#flat + 1] = read_step_value(id, field)
    end
  end
  return flat, fields
end

-- Returns the name and the fields of the step `#<number>` or `=<name>`. Of several with one name, the newest counts.
local function find_step(steps, selector)
  local found
  for name, step in pairs(steps) do
    local is_match = selector == '#' .. text(step.n) or selector == '=' .. string.match(name, '^%a*:?(.*)$')
    if is_match and (not found or step.n > steps[found].n) then
      found = name
    end
  end
  return found, steps[found]
end

-- A wait takes an answer only before its deadline, so that the sender and the task always agree.
local function is_open(step)
  return step.state == 'waiting' and int_or_zero(step.due) > NOW
end

-- Returns the waits for a signal by name, the names of those that have its value, and the value.
local function read_signal_waits(id, signal)
  local waits, answered = {}, {}
  for name, step in pairs((read_all_steps(id, { signal = true }))) do
    if (step.signal or name) == signal then
      waits[name] = step
      answered[#answered + 1] = step.state == 'done' and name or nil
    end
  end
  return waits, answered, answered[1] and read_step_value(id, 'value:' .. answered[1])
end

local function has_room(step_bytes, value)
  return value == '' or int_or_zero(step_bytes) + #value <= MAX_STEP_BYTES
end

-- Stores a result, an error, a signal or a list of children, and counts its size.
local function add_step_value(id, field, value)
  redis.call('HSET', steps_key(id), field, value)
  ignore_damage(redis.pcall('HINCRBY', record_key(id), 'step_bytes', text(#value)))
end

-- Returns the value, or false. With its size in `bytes`, it does not read the value.
local function remove_step_value(id, field, bytes)
  local value = not bytes and read_step_value(id, field)
  if (value or bytes) and redis.call('HDEL', steps_key(id), field) == 1 then
    ignore_damage(redis.pcall('HINCRBY', record_key(id), 'step_bytes', text(0 - (bytes or #value))))
  end
  return value
end

-- Stores the mark of a signal or of a child's result: see values/changed_types.py. An empty one removes it.
local function set_changed_types(id, name, mark)
  if mark == '' then
    redis.call('HDEL', steps_key(id), 'changed_types:' .. name)
  else
    redis.call('HSET', steps_key(id), 'changed_types:' .. name, mark)
  end
end

-- Call it before reading or writing the steps of a job that may have none.
local function prepare_steps(job)
  if not job.steps then
    -- The stored steps of a deleted job with this id can still exist.
    redis.call('UNLINK', steps_key(job.id))
    note_steps_in_queue()
  end
end

-- Adds the changes of a step or a continuation to `fields`: each part of a job has its own attempts and crashes.
local function reset_failures(job, fields)
  fields.failures, fields.recoveries, fields.error, fields.error_kind = false, false, false, false
  fields.edited, fields.not_started, fields.deferred_at = false, false, false
  fields.earlier_failures = job.failures and text(int_or_zero(job.earlier_failures) + int_or_zero(job.failures))
  return fields
end

-- Numbers and stores a step. Returns the fields for the record. A job that has started its work no longer expires.
local function add_step(job, name, step)
  step.n = int_or_zero(job.steps) + 1
  write_step(job.id, name, step)
  if step.n == 1 then
    note_steps_in_type(job.type)
  end
  return reset_failures(job, { steps = text(step.n), step = name, expires_at = false })
end

-- Call it after changing the steps of a job without `update_job`.
local function steps_changed(id)
  ignore_damage(redis.pcall('HINCRBY', record_key(id), 'rev', '1'))
  changed(id)
end

-- Call it for a signal, a decision or a skip. A bulk operation then knows that the job has not just gone on by itself.
local function count_input(id)
  ignore_damage(redis.pcall('HINCRBY', record_key(id), 'inputs', '1'))
end

-- Lists the job in `index:approvals` if its newest step, `name`, is an open approval. Otherwise removes it.
local function index_approval(id, name)
  local step = kind_of(name) == 'approval' and read_step(id, name)
  index_add('approvals', id, step and is_open(step) and text(step.due))
end

-- Ends a wait, and makes its job due if it is suspended there. A running job finds the outcome when it suspends.
local function end_wait(id, name, step, state)
  step.state, step.ended = state, NOW
  write_step(id, name, step)
  steps_changed(id)
  local job_state, waits, newest = unpack(read_record(id, 'waits', 'step'))
  if newest ~= name then
    return
  end
  if kind_of(name) == 'approval' then
    index_remove('approvals', id)
  end
  if waits == kind_of(name) then
    redis.call('HDEL', record_key(id), 'waits')
    set_due_time(id, job_state, NOW)
    has_resumed_job = true
  end
end
