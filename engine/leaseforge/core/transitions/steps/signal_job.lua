-- signal_job: gives a job the value that it waits for, or keeps it until the job reaches the wait
--
-- A signal has one value for all waits that name it. A new value replaces only one that the task has rejected.
-- A dead job keeps the value for its retry. Without allow-oom: Redis refuses signals when its memory is full.
--
-- keys guard
-- ARGV[1] id    text  the job
-- ARGV[2] name  text  kind and name of the wait
-- ARGV[3] value bytes JSON
-- ARGV[4] changed_types text the mark of the value, or empty
-- returns answer (ok, conflict, too_late, is_approval, is_wait, refused, full, not_found), the earlier value if there is one; after is_wait, the signal of that wait
-- uses queue

-- model/steps.py has the same number.
local MAX_EARLY_SIGNALS = 100

local function replace_signal(job, signal, step, earlier, value, mark)
  if not has_room(int_or_zero(job.step_bytes) - #earlier, value) then
    return { 'refused' }
  elseif is_large(job.step_bytes, value) and not admit_large_value(job.id, NO_LARGE_VALUE_ABOVE) then
    return { 'full' }
  end
  count_input(job.id)
  remove_step_value(job.id, 'value:' .. job.step)
  add_step_value(job.id, 'value:' .. job.step, value)
  set_changed_types(job.id, signal, mark)
  step.rejection = nil
  end_wait(job.id, job.step, step, 'done')
  return { 'ok' }
end

local function signal_job(K, A)
  local job = load_job(A.id)
  if not job or job.state == 'deleted' then
    return { 'not_found' }
  end
  local waits, answered, earlier = {}, {}, nil
  if job.steps then
    waits, answered, earlier = read_signal_waits(job.id, A.name)
    earlier = earlier or read_step_value(job.id, 'early:' .. A.name) or nil
  end
  local newest = job.step and waits[job.step]
  if job.state == 'completed' or job.state == 'cancelled' then
    return { 'too_late', earlier }
  end
  if not next(waits) and job.step == 'approval' .. string.match(A.name, ':.*') then
    return { 'is_approval' }
  end
  local named = job.steps and not next(waits) and read_step(job.id, A.name)
  if named and named.signal then
    return { 'is_wait', named.signal }
  end
  local is_replaceable = earlier and newest and newest.rejection and #answered == 1
  if is_replaceable
    and (earlier ~= A.value or (read_step_value(job.id, 'changed_types:' .. A.name) or '') ~= A.changed_types) then
    return replace_signal(job, A.name, newest, earlier, A.value, A.changed_types)
  end
  if earlier then
    return { 'conflict', earlier }
  end
  -- After a wait that names its signal with `signal=`, the task may wait for that signal again.
  local is_awaited, may_follow = false, not next(waits)
  for name, step in pairs(waits) do
    is_awaited = is_awaited or is_open(step)
    may_follow = may_follow or name ~= A.name
  end
  if not is_awaited and not may_follow then
    return { 'too_late' }
  end
  if not has_room(job.step_bytes, A.value)
    or (not is_awaited and int_or_zero(job.early_signals) >= MAX_EARLY_SIGNALS) then
    return { 'refused' }
  elseif is_large(job.step_bytes, A.value) and not admit_large_value(job.id, NO_LARGE_VALUE_ABOVE) then
    return { 'full' }
  end
  prepare_steps(job)
  count_input(job.id)
  set_changed_types(job.id, A.name, A.changed_types)
  if not is_awaited then
    add_step_value(job.id, 'early:' .. A.name, A.value)
    update_job(job, { steps = job.steps or '0', early_signals = plus_one(job.early_signals) })
  end
  for name, step in pairs(waits) do
    if is_open(step) then
      add_step_value(job.id, 'value:' .. name, A.value)
      end_wait(job.id, name, step, 'done')
    end
  end
  return { 'ok' }
end
