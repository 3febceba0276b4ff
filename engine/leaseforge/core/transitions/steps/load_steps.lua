-- load_steps: ends the wait of a running job if its deadline has passed, and reads its steps
--
-- keys guard
-- ARGV[1] id    text the job
-- ARGV[2] token text the token it was claimed with
-- returns fields and values of the steps, names of all fields unless those are all; empty while pages of children are to do; nil if the token is stale
-- flags allow-oom
-- uses queue, steps
local function load_steps(K, A)
  local job = load_claimed_job(A.id, A.token)
  if not job then
    return false
  end
  local step = job.step and read_step(A.id, job.step)
  if step and step.state == 'waiting' and not is_open(step) then
    time_out(A.id, job.step, step)
  end
  if not job.steps then
    return { {}, {} }
  elseif read_step_value(A.id, 'todo') then
    return {}
  end
  remove_staged_pages(A.id)
  if has_small_steps(A.id, job.step_bytes) then
    return { redis.call('HGETALL', steps_key(A.id)), {} }
  end
  return { read_outline(A.id) }
end
