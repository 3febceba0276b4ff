-- Moves a waiting job to the outbox, from where it is forwarded to another queue like a follow-up.
-- A dead job is retried first.
--
-- The journal gets the change from remove_forwarded.lua, so that Postgres keeps the job until the other queue has it.
-- uses waiting, enqueue, outbox, replay

-- Returns the optional arguments of `enqueue` for a job. `digest` identifies this move.
local function moved_fields(job, digest)
  local extra = {}
  for _, name in ipairs(OPTIONAL) do
    extra[name] = job[name]
  end
  for _, name in ipairs(context_fields(job)) do
    extra[name] = job[name]
  end
  if job.unique_key then
    extra.unique, extra.unique_ttl = job.unique_key, int_or_zero(job.unique_ttl)
  end
  local queue, earlier = string.match(PREFIX, '{(.-)}'), extra.moved_from or ' '
  if not string.find(earlier, ' ' .. queue .. ' ', 1, true) then
    extra.moved_from = earlier .. queue .. ' '
  end
  extra.idem, extra.body = digest, string.rep('0', HASH_LENGTH)
  extra.spare_id = derive_job_id(digest)
  return extra
end

-- Takes the place of the state in a conflict. The outbox cannot carry steps, and children reply to this queue.
local HAS_STEPS = 'a job with steps'

-- Returns ok, not_found or conflict, and the last state of the job in this queue.
local function move(K, id, action_id, to_queue)
  local job, reply = load_waiting_job(K, id, action_id)
  if not job and reply[1] == 'conflict' and reply[2] == 'dead' then
    job = load_job(id)
  elseif not job then
    return reply
  end
  if job.members then
    return { 'conflict', WAITS_FOR_BATCH }
  end
  if job.step or job.early_signals then
    return { 'conflict', HAS_STEPS }
  end
  local payload = read_payload(id)
  if not payload or redis.call('HEXISTS', K.outbox, id) == 1 then
    return { 'conflict', job.state }
  end
  if job.state == 'dead' then
    reply = replay(K, id, action_id, { dead = true }, '')
    if reply[1] ~= 'ok' then
      return reply
    end
    forget_change(id)
    job = load_job(id)
  end
  local digest = redis.sha1hex(record_key(id) .. action_id)
  local extra = moved_fields(job, digest)
  if job.state ~= 'ready' and not job.waits then
    extra.at_ms = int_or_zero(redis.call('ZSCORE', K[job.state], id))
  end
  local position = string.format('move:%016d:%03d', NOW_US, totals.moved or 0)
  add_to_outbox(K, id, pack_entry({ position, to_queue, id, job.type or 'unknown', payload,
    text(int_or_zero(job.priority)), '0', cmsgpack.pack(extra) }))
  leave_state(job, 'moved')
  delete_jobs({ id })
  count('moved')
  return { 'ok', job.state }
end
