-- signal_job: gives a job the value that it waits for, or keeps it until the job reaches the wait
--
-- A dead job keeps the value for its retry. Without allow-oom: Redis refuses signals when its memory is full.
--
-- keys guard
-- ARGV[1] id    text  the job
-- ARGV[2] name  text  kind and name of the wait
-- ARGV[3] value bytes JSON
-- returns answer (ok, conflict, too_late, is_approval, refused, not_found), the earlier value if there is one
-- uses queue

-- model/steps.py has the same number.
local MAX_EARLY_SIGNALS = 100

local function signal_job(K, A)
  local job, name, value = load_job(A[1]), A[2], A[3]
  if not job or job.state == 'deleted' then
    return { 'not_found' }
  end
  local step = job.steps and read_step(job.id, name)
  local earlier = job.steps and read_step_value(job.id, (step and 'value:' or 'early:') .. name) or nil
  if job.state == 'completed' or job.state == 'cancelled' or (step and not earlier and not is_open(step)) then
    return { 'too_late', earlier }
  end
  if not step and job.step == 'approval' .. string.match(name, ':.*') then
    return { 'is_approval' }
  end
  if earlier then
    return { 'conflict', earlier }
  end
  if not has_room(job.step_bytes, value) or (not step and int_or_zero(job.early_signals) >= MAX_EARLY_SIGNALS) then
    return { 'refused' }
  end
  prepare_steps(job)
  add_step_value(job.id, (step and 'value:' or 'early:') .. name, value)
  if step then
    end_wait(job.id, name, step, 'done')
  else
    update_job(job, { steps = job.steps or '0', early_signals = plus_one(job.early_signals) })
  end
  return { 'ok' }
end
