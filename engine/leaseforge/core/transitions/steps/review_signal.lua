-- review_signal: notes whether a running job rejects or accepts the signal of its wait
--
-- Another signal may replace a rejected one: see signal_job.lua.
--
-- keys guard
-- ARGV[1] id        text  the job
-- ARGV[2] token     text  the token it was claimed with
-- ARGV[3] name      text  kind and name of the wait
-- ARGV[4] value     bytes the value that the task has read
-- ARGV[5] rejection text  why the value does not fit; empty: the task accepts it
-- returns ok, fenced, conflict (the wait has another value by now)
-- flags allow-oom
-- uses queue
local function review_signal(K, A)
  local job = load_claimed_job(A.id, A.token)
  if not job then
    return 'fenced'
  end
  local step = read_step(job.id, A.name)
  if not step or (read_step_value(job.id, 'value:' .. A.name) or '') ~= A.value then
    return 'conflict'
  end
  step.rejection = A.rejection ~= '' and A.rejection or nil
  write_step(job.id, A.name, step)
  steps_changed(job.id)
  return 'ok'
end
