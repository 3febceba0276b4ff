-- Functions for scripts that change a waiting job: one that is ready, scheduled or retrying.
-- uses queue

-- Returns a waiting job, or nil and the script's reply.
local function load_waiting_job(K, id, action_id)
  check_sets(K)
  local job = load_job(id)
  if not job then
    return nil, { 'not_found', '' }
  end
  if job.last_op == action_id then
    return nil, { 'already_done', job.state }
  end
  if job.state ~= 'ready' and job.state ~= 'scheduled' and job.state ~= 'retrying' then
    return nil, { 'conflict', job.state }
  end
  return job
end

-- Takes the place of the state in a conflict, because `scheduled` would not explain it.
local WAITS_FOR_BATCH = 'waiting for its batch'
