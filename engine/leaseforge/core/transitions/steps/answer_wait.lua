-- answer_wait: decides an open approval, or skips an open wait of any kind
--
-- A skipped sleep is done. Other skipped waits time out.
--
-- keys guard
-- ARGV[1] id       text  the job
-- ARGV[2] step     text  #number or =name
-- ARGV[3] decision bytes JSON; empty: skip the wait
-- returns answer (ok, already_done, conflict, too_late, no_step, not_found), the earlier decision if there is one
-- flags allow-oom
-- uses queue, steps
local function answer_wait(K, A)
  local job = load_job(A.id)
  if not job or job.state == 'deleted' then
    return { 'not_found' }
  end
  local name, step = find_step(job.step and read_all_steps(job.id) or {}, A.step)
  local is_skip = A.decision == ''
  if not name or kind_of(name) == 'run' or (not is_skip and kind_of(name) ~= 'approval') then
    return { 'no_step' }
  end
  if is_skip and step.skipped then
    return { 'already_done' }
  end
  local earlier = not is_skip and read_step_value(job.id, 'value:' .. name)
  if earlier then
    return { 'conflict', earlier }
  end
  if job.state == 'completed' or job.state == 'cancelled' or not is_open(step) then
    return { 'too_late' }
  end
  count_input(job.id)
  if is_skip then
    step.skipped = true
    time_out(job.id, name, step)
  else
    add_step_value(job.id, 'value:' .. name, A.decision)
    end_wait(job.id, name, step, 'done')
  end
  return { 'ok' }
end
