-- save_step: stores the outcome of a step of a running job, once
--
-- keys guard, meta, counts, completed
-- ARGV[1] id          text  the job
-- ARGV[2] token       text  the token it was claimed with
-- ARGV[3] name        text  kind and name of the step
-- ARGV[4] state       text  done or failed
-- ARGV[5] duration_ms int   how long the step ran
-- ARGV[6] value       bytes its result or its error; an error or a placeholder is stored even if the job has no room
-- ARGV[7] is_joint    int   1: it failed together with the step before it, so a retry removes both
-- ARGV[8] changed_types text the mark of its result, or empty: see values/changed_types.py
-- ARGV[9] digest      text  identifies its function and arguments, or empty
-- returns ok, cancelled (stored, but the handler should stop), fenced, refused (the job has no room), full (Redis has none)
-- flags allow-oom
-- uses queue, room
-- defers make_room_for_value

-- steps/results.py has the same text.
local PLACEHOLDER = '^{"leaseforge_unstored":'

local function save_step(K, A)
  local job = load_claimed_job(A.id, A.token)
  if not job then
    return 'fenced'
  end
  prepare_steps(job)
  if not read_step(job.id, A.name) then
    local is_result = A.state == 'done' and not string.find(A.value, PLACEHOLDER)
    if is_result and not has_room(job.step_bytes, A.value) then
      return 'refused'
    elseif is_result and is_large(job.step_bytes, A.value) and not make_room_for_value(K, job.id, NO_LARGE_VALUE_ABOVE) then
      return 'full'
    end
    add_step_value(job.id, (A.state == 'done' and 'value:' or 'error:') .. A.name, A.value)
    update_job(job, add_step(job, A.name, { state = A.state, started = NOW - tonumber(A.duration_ms), ended = NOW,
      joint = A.is_joint == '1' or nil, changed_types = A.changed_types ~= '' and A.changed_types or nil,
      digest = A.digest ~= '' and A.digest or nil, bytes = #A.value > LARGE_VALUE_BYTES and #A.value or nil }))
  end
  return job.cancel_requested == '1' and 'cancelled' or 'ok'
end
