-- Handles the jobs that `enqueue` refused and whose caller gets no error: follow-ups and members of batches.
--
-- In place of a duplicate member, the job that it duplicates joins the batch. A refused job is stored as a dead job.
--
-- ARGV[1...] id text | type text | payload bytes | priority int32 | delay_ms int | extra msgpack map or empty
-- uses queue, enqueue

local CONFLICTS = {
  idempotency_conflict = 'its idempotency key was used for another job',
  batch_conflict = 'it is a duplicate of a job that cannot join its batch',
  too_many_queues = 'its own queue could not be created',
}

-- Returns the job `id` if the batch of its duplicate `member` has yet to wait for it.
local function load_stand_in(id, member)
  local job = member.batch_queue and is_live(id) and load_job(id)
  return job and job.batch ~= member.batch and job or nil
end

-- A job has one batch. It must not delay the batch for longer than the member would, or wait for a batch itself.
local function can_join(job, member, delay)
  local is_delayed = job.state == 'scheduled' and not (job.waits or job.attempts or job.debounce_until)
    and int_or_zero(job.scheduled_at) > math.max(NOW, member.at_ms or NOW + tonumber(delay))
  return not job.batch and job.waits ~= 'batch' and not is_delayed
end

local function join_batch(job, member)
  update_job(job, { holds = '1', batch = member.batch, batch_queue = member.batch_queue })
  index_add('batch:' .. member.batch, job.id, text(int_or_zero(job.created_at)))
  count_member(member.batch_queue .. '/' .. member.batch, nil, 'open')
end

-- Stores a dead job with the id, type, payload and priority in `request`. It loses its keys, so that a retry runs it.
-- `holder` is the job or the queue that the error names.
local function store_as_dead(K, request, extra, reason, holder)
  local id, job_type = request.id, request.type
  if id == holder then
    id = derive_job_id(redis.sha1hex(id .. reason .. (extra.batch or '')))
  end
  extra.idem, extra.idem_mark, extra.unique, extra.debounce_for, extra.at_ms = nil, nil, nil, nil, nil
  are_follow_ups = true
  -- The delay keeps it out of the turns of `ready`.
  local exception = enqueue(K, { id = id, type = job_type, payload = request.payload, priority = request.priority,
    delay_ms = '1', extra = cmsgpack.pack(extra) })[3]
  if exception then
    return
  end
  local message = CONFLICTS[reason] .. ' (' .. holder .. ')'
  local group = record_error(K, reason .. ':' .. job_type, { type = job_type, kind = reason, message = message, id = id })
  change_state(load_job(id), 'dead', { reason = reason, fp = group, error_kind = reason, error = message,
    scheduled_at = false })
  count('dead')
  count_type(K, 'dead', job_type)
end

-- Works like `enqueue_or_refuse`, and then handles each job that was not stored.
local function enqueue_without_loss(K, A, find_refusal)
  local reply = enqueue_or_refuse(K, A, find_refusal)
  for i = 3, #reply do
    local n, answer, holder = unpack(reply[i])
    local request = { id = A.id[n], type = A.type[n], payload = A.payload[n], priority = A.priority[n] }
    local extra = A.extra[n] ~= '' and cmsgpack.unpack(A.extra[n]) or NO_FIELDS
    local stand_in = answer == 'duplicate' and load_stand_in(holder, extra)
    if answer == 'refused' then
      store_as_dead(K, request, extra, 'idempotency_conflict', holder)
    elseif stand_in and can_join(stand_in, extra, A.delay_ms[n]) then
      join_batch(stand_in, extra)
    elseif stand_in then
      store_as_dead(K, request, extra, 'batch_conflict', holder)
    end
  end
  return reply
end
