-- Suspends a running job at a wait.
-- uses queue

local function mark_unused_steps(id, numbers)
  if numbers[1] then
    ignore_damage(redis.pcall('HSET', steps_key(id), 'unused', cmsgpack.pack(numbers)))
  else
    ignore_damage(redis.pcall('HDEL', steps_key(id), 'unused'))
  end
end

-- Lists one page of the children of a new wait, and returns how many of them have completed before, even late.
-- `page` has `children`, their `digests` and `keys`, and the ids of the earlier children that the wait has `dropped`.
local function open_page(id, name, number, page)
  local completed = 0
  for _, child in ipairs(page.dropped or {}) do
    remove_outcome(id, child)
  end
  for _, child in ipairs(page.children) do
    local stored = read_step_value(id, 'child:' .. child[1])
    local late = stored and remove_step_value(id, 'late:' .. child[1])
    if late then
      remove_step_value(id, 'child:' .. child[1])
      redis.call('HDEL', steps_key(id), 'failed:' .. child[1])
      add_step_value(id, 'child:' .. child[1], late)
    end
    if late or is_completed(stored) then
      completed = completed + 1
    else
      if stored then
        remove_outcome(id, child[1])
      end
      redis.call('HSET', steps_key(id), 'open:' .. child[1], name)
      -- A child that runs again may have a cancellation from before the retry.
      ignore_damage(redis.pcall('HDEL', PREFIX .. 'outbox', 'cancel:' .. child[1]))
    end
  end
  for kind, value in pairs({ jobs = cmsgpack.pack(page.children), digests = page.digests, keys = page.keys }) do
    add_step_value(id, page_field(kind, name, number), value)
  end
  return completed
end

-- Returns how many children of a new wait are open. A wait with staged `pages` counts all until their page starts.
local function open_children(id, wait)
  remove_child_lists(id, wait.name)
  if wait.pages then
    write_todo(id, { { action = 'start', name = wait.name, page = 1, pages = wait.pages } })
    return wait.size
  end
  return #wait.children - open_page(id, wait.name, 1, wait)
end

-- Returns the step of a new wait, and the fields for the record. The wait is done at once if it has its answer.
local function open_wait(job, wait)
  local id, name = job.id, wait.name
  local step = { state = 'waiting', started = NOW, due = wait.until_ms or NOW + wait.ms, question = wait.question,
    signal = wait.signal, value_type = wait.value_type, value_shape = wait.value_shape,
    open = kind_of(name) == 'children' and open_children(id, wait) or nil, pages = wait.pages,
    size = kind_of(name) == 'children' and (wait.size or #wait.children) or nil }
  if wait.whole_question then
    add_step_value(id, 'question:' .. name, wait.whole_question)
  end
  local value, early
  if kind_of(name) == 'signal' then
    value = select(3, read_signal_waits(id, wait.signal or name))
    early = not value and remove_step_value(id, 'early:' .. (wait.signal or name))
    value = value or early
  end
  if value then
    add_step_value(id, 'value:' .. name, value)
  end
  if value or step.open == 0 then
    step.state, step.ended = 'done', NOW
  end
  local fields = add_step(job, name, step)
  if early then
    fields.early_signals = int_or_zero(job.early_signals) > 1 and text(int_or_zero(job.early_signals) - 1)
  end
  return step, fields
end

-- running -> scheduled, due at the deadline of the wait, or now if it has ended. Returns whether the wait is new.
local function suspend(id, wait)
  local job, name = load_job(id), wait.name
  prepare_steps(job)
  local step, fields = read_step(id, name), { step = name }
  local is_new = not step
  if is_new then
    step, fields = open_wait(job, wait)
  end
  local kind, is_waiting = kind_of(name), step.state == 'waiting'
  fields.settled, fields.waits, fields.edited = job.token, is_waiting and kind, false
  if kind == 'approval' or kind == 'children' then
    fields.holds = '1'
  end
  change_state(job, 'scheduled', fields, is_waiting and text(int_or_zero(step.due)) or NOW_TEXT)
  extend_unique(job, step.due)
  if job.holds then
    index_approval(id, name)
  end
  if wait.unused then
    mark_unused_steps(id, wait.unused)
  end
  count('suspended')
  return is_new
end
