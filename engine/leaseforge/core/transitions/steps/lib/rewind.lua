-- Removes steps of a job that an operator runs again, or that a retry gives another payload.
-- uses queue

local function forget_children(id, name)
  if not defer_to_pages(id, name, 'forget') then
    for _, child in ipairs(children_on_page(id, name, 1) or {}) do
      remove_outcome(id, child[1])
    end
    remove_child_lists(id, name)
  end
end

-- Removes the marks of the signals that the job no longer has. `fields` are the names in its hash of steps.
local function forget_signal_marks(id, fields)
  for _, field in ipairs(fields) do
    local signal = string.match(field, '^changed_types:(signal:.*)$')
    if signal and not read_step_value(id, 'early:' .. signal) and not select(3, read_signal_waits(id, signal)) then
      set_changed_types(id, signal, '')
    end
  end
end

-- Returns the number of the step whose failure killed the job, or of the first of several that failed together.
local function first_fatal_step(job, steps)
  local step, failed = steps[job.step], {}
  local is_fatal = step and job.reason == 'step_failed' and step.state ~= 'done'
  if not is_fatal then
    return math.huge
  end
  for _, other in pairs(steps) do
    failed[other.n] = other.state == 'failed' and other or nil
  end
  while step.joint and failed[step.n - 1] do
    step = failed[step.n - 1]
  end
  return step.n
end

local function last_done_step(steps)
  local last = 0
  for _, step in pairs(steps) do
    last = step.state == 'done' and math.max(last, step.n) or last
  end
  return last
end

-- Removes the open waits, the newest steps if their failure killed the job, and all steps from the number `first` on.
-- Without `first`, a completed job loses all steps and signals. Adds the changes of the record to `fields`.
-- `steps` stays, so that no number is used twice. `removed_steps` counts the numbers that no step has any more.
local function rewind_steps(job, first, fields)
  local id = job.id
  if job.state == 'completed' and not first then
    redis.call('UNLINK', steps_key(id))
    fields.step, fields.step_bytes, fields.early_signals = false, false, false
    fields.removed_steps = job.steps
    return
  end
  local steps, names = read_all_steps(id)
  local fatal, failed, last_done, newest = first_fatal_step(job, steps), steps[job.step], last_done_step(steps), nil
  local is_before_first = {}
  for name, step in pairs(steps) do
    is_before_first[name] = step.n < (first or math.huge)
    -- An attempt that starts early can finish steps while a wait is open. They stay if that wait fails later.
    local is_fatal = step.n >= fatal and (step.n <= failed.n or step.n > last_done)
    if step.state == 'waiting' or not is_before_first[name] or is_fatal then
      cancel_children(id, name)
      if step.pages and not is_before_first[name] and not read_step_value(id, 'jobs:' .. name) then
        -- No page has started yet, so the loop below does not find the step.
        forget_children(id, name)
      end
      remove_step_value(id, 'value:' .. name, step.bytes)
      remove_step_value(id, 'error:' .. name)
      remove_step_value(id, 'question:' .. name)
      redis.call('HDEL', steps_key(id), name)
      steps[name] = nil
    elseif not newest or step.n > steps[newest].n then
      newest = name
    end
  end
  -- The outcomes of children stay without `first`, and before it, so that those that completed do not run again.
  for _, field in ipairs(first and names or {}) do
    local name = string.match(field, '^jobs:(.*)$')
    if name and not is_before_first[name] then
      forget_children(id, name)
    end
  end
  forget_signal_marks(id, names)
  local removed = int_or_zero(job.steps)
  for _ in pairs(steps) do
    removed = removed - 1
  end
  fields.step, fields.removed_steps = newest or false, removed > 0 and text(removed)
end
