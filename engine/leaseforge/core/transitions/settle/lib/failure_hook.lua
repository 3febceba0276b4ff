-- Enqueues the task in a job's `on_failure` when the job is dead or cancelled.
--
-- The hook goes through the outbox, like a follow-up. The job keeps its id in `hook_id` until it runs again. A worker
-- skips a hook that its job no longer names.
-- uses records, notify, outbox_entry, children, repeats

-- Returns the task, queue, priority and options in model/failure_hook.py, or nil if the field is damaged.
local function read_hook(job)
  local is_ok, hook = pcall(cjson.decode, job.on_failure or '')
  if is_ok and type(hook) == 'table' and type(hook[1]) == 'string' and type(hook[2]) == 'string' then
    return hook[1], hook[2], int_or_zero(hook[3]), type(hook[4]) == 'table' and hook[4] or {}
  end
end

-- The history has the whole message, and also the error of a lost lease. A replay leaves older attempts there,
-- and an attempt that ends at a wait adds nothing.
local function last_error(job)
  local last = unpack_table(ignore_damage(redis.pcall('LINDEX', record_key(job.id) .. ':history', -1)))
  local number = last and last.k ~= '' and int_or_zero(last.n)
  if number == int_or_zero(job.attempts) and number > int_or_zero(job.attempts_base) then
    return { kind = last.k, message = last.m }
  end
  return job.error_kind and { kind = job.error_kind, message = job.error or '' }
end

-- Call it after the job has got its last state and its history.
local function enqueue_hook(job)
  local hook_type, hook_queue, priority, extra = read_hook(job)
  local payload = hook_type and read_payload(job.id)
  if not payload then
    return
  end
  local queue, digest = string.match(PREFIX, '{(.-)}'), redis.sha1hex(record_key(job.id) .. job.rev .. text(NOW_US))
  for _, name in ipairs({ 'content_type', 'tags', 'search', 'traceparent', 'tracestate', unpack(context_fields(job)) }) do
    extra[name] = job[name]
  end
  extra.parent, extra.parent_queue, extra.parent_type, extra.root = job.id, queue, job.type, job.root or job.id
  extra.failure = cjson.encode({ job_id = job.id, queue = queue, state = job.state, reason = job.reason,
    error = last_error(job) })
  -- It may be forwarded twice, also after it has run and was removed.
  extra.idem, extra.body = digest, string.rep('0', HASH_LENGTH)
  local id = derive_job_id(digest)
  local entry = pack_entry({ job.id, hook_queue, id, hook_type, payload, text(priority), '0', cmsgpack.pack(extra) })
  ignore_damage(redis.pcall('HSET', PREFIX .. 'outbox', id, entry))
  redis.call('HSET', record_key(job.id), 'hook_id', id, 'follow_ups', plus_one(job.follow_ups))
  announce_cancellation('outbox')
end

-- Call it when a job with a `hook_id` runs again. The check at the hook's start cannot find a job that has moved, or
-- has completed and was trimmed. An attempt of the hook that is under way may finish.
local function withdraw_hook(job)
  local _, hook_queue = read_hook(job)
  ignore_damage(redis.pcall('HDEL', PREFIX .. 'outbox', job.hook_id))
  if hook_queue then
    send_message('cancel:', hook_queue, job.hook_id, job.id, 'later')
    announce_cancellation('outbox')
  end
end
