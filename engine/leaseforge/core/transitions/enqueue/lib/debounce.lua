-- Debounce: a request replaces the payload and the options of the job that holds its unique key, and delays that job.
--
-- `seen_in_call` comes from enqueue.lua. It holds the jobs and requests of this call, which are not stored yet.
-- uses state, counters, repeats

-- A client may repeat a request for 5 s. The repeat must not bring an older payload back.
local KEEP_REQUEST_MS = '8000'
local REPLACED_FIELDS = { 'content_type', 'options', 'tags', 'search', 'traceparent', 'tracestate', 'key', 'key_limit',
  'expires_at', 'cost', 'on_failure' }

-- Returns `holder` if the request may change it. Otherwise the request creates a job, which takes over the unique key.
local function choose_debounced(id, job_type, extra, holder, seen_in_call)
  local job = holder and (seen_in_call['debounced:' .. holder] or (not seen_in_call[holder] and load_job(holder)))
  if job and job.debounce_until and job.state == 'scheduled' and not job.waits and not job.attempts
      and job.type == job_type and job.created_by == extra.created_by
      and (not job.batch or not extra.batch or job.batch == extra.batch) then
    seen_in_call['request:' .. id] = holder
    return holder
  end
  seen_in_call['debounced:' .. id] = { debounce_until = true, state = 'scheduled', type = job_type,
    created_by = extra.created_by, batch = extra.batch }
  return nil
end

-- Applies the request `id` to the job `holder`. Its due time never moves back, because an operator may have set it.
local function debounce_job(K, holder, id, payload, priority, delay, extra)
  local job = load_job(holder)
  local due = math.max(int_or_zero(job.scheduled_at), math.min(NOW + tonumber(delay), int_or_zero(job.debounce_until)))
  local fields = { scheduled_at = text(due), priority = priority ~= '0' and priority,
    size = #payload > LARGE_PAYLOAD and text(#payload), unique_ttl = text(extra.unique_ttl), inputs = plus_one(job.inputs) }
  for _, name in ipairs(REPLACED_FIELDS) do
    fields[name] = extra[name] or false
  end
  for _, name in ipairs(context_fields(job)) do
    fields[name] = false
  end
  for _, name in ipairs(context_fields(extra)) do
    fields[name] = extra[name]
  end
  if extra.expires_ms then
    fields.expires_at = text(math.max(due, NOW) + extra.expires_ms)
  end
  index_job(holder, job, false)
  update_job(job, fields)
  index_job(holder, job, text(int_or_zero(job.created_at)))
  replace_payload(holder, payload)
  redis.call('ZADD', K.scheduled, text(due), holder)
  if not unique_holder(holder, extra.unique) then
    take_unique(holder, extra.unique, job.unique_ttl, due)
  end
  redis.call('SET', request_key(id), holder, 'PX', KEEP_REQUEST_MS)
  count('debounced')
end
