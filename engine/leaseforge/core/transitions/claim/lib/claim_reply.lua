-- Reads jobs for a claim, and builds its reply. No other script knows the layout of that reply.
-- uses records

-- A token is a fencing number and the worker's run id.
local TOKEN_FORMAT = '%d.%s'
-- The fields of a record that a claim uses.
local CLAIM_FIELDS = { token = true, attempts = true, type = true, created_at = true, ready_at = true, state = true,
  payload = true, seq = true, rev = true, size = true, key = true, key_limit = true, expires_at = true,
  held_seq = true, new_turn = true, order = true, cost = true, on_failure = true }
-- The fields that it only passes on to the worker.
local OPTIONAL_FIELDS = { content_type = true, failures = true, recoveries = true, replays = true, priority = true,
  options = true, tags = true, traceparent = true, tracestate = true, root = true, scheduled_at = true,
  batch = true, batch_queue = true, members = true, reply_as = true, step = true, edited = true, deferred_at = true,
  failure = true, stream = true }

local function add_optional(job, name, value)
  local fields = job.optional
  if fields then
    fields[#fields + 1] = name
    fields[#fields + 1] = value
  else
    job.optional = { name, value }
  end
end

-- Like `load_job`, but lists the optional fields in `optional`. `record` is the key of the job's record.
local function load_job_to_claim(id)
  local record = RECORDS .. id
  local flat = redis.pcall('HGETALL', record)
  -- A nil would end the job's row in the reply. Lua also fills a table faster if it starts at its full size.
  local job = { id = id, record = record, token = false, attempts = false, payload = false, type = false,
    created_at = false, ready_at = false, state = false }
  for i = 1, #flat, 2 do
    local name = flat[i]
    if CLAIM_FIELDS[name] then
      job[name] = flat[i + 1]
    elseif OPTIONAL_FIELDS[name] or string.find(name, '^context%d%d?%d?$') then
      add_optional(job, name, flat[i + 1])
    end
  end
  if not job.state then
    return nil, record_fault(flat)
  end
  return job
end

-- Adds the optional fields that depend on the claim.
local function add_limits(job)
  if job.key_limit then
    add_optional(job, 'key_limit', job.key_limit)
  end
  if job.expires_at and deadline_of(job.expires_at) < math.huge then
    add_optional(job, 'expires_in', text(deadline_of(job.expires_at) - NOW))
  end
end

-- status  ok, empty, paused, refused or already_done
-- wait    the ms until a rate allows a claim, or false
-- more    the number of further jobs that can be claimed
-- jobs    each is replaced by its row, which ends with the names and values of its optional fields if it has any
-- spare   the number of further jobs that `max_running` allows, or nil without that limit
local function claim_reply(status, wait, more, jobs, spare)
  for i = 1, #jobs do
    local job = jobs[i]
    if job.key_limit or job.expires_at then
      add_limits(job)
    end
    jobs[i] = { job.id, job.token, job.attempts, job.payload, job.type, job.created_at, job.ready_at, job.optional }
  end
  return { status, wait, more, jobs, spare }
end
