-- Gives duplicates one id while they wait for the commits of their database transactions.
--
-- Each program may save that id in a row before its commit. So the first preview reserves `extra.shared_id` under the
-- name `extra.reservation`, and the first commit stores its job under the reserved id. The request's own id is never
-- shared: a later commit gets it if the first job has already ended.
--
-- The keys are in the family `idem:request`, so that the Redis users need no new rule.
-- uses queue, repeats

local KEEP_ID_MS = '600000'

local function reservation_key(extra)
  return request_key('reserved:' .. extra.reservation)
end

-- It outlasts a short retention, so that no second job gets the id.
local function taken_id_key(id)
  return request_key('taken:' .. id)
end

-- Returns the id under which the request would create its job.
local function choose_shared_id(request_id, extra, seen_in_call)
  extra.request_id = request_id
  local id = redis.call('GET', reservation_key(extra)) or extra.shared_id
  return (seen_in_call[id] or redis.call('EXISTS', record_key(id), taken_id_key(id)) > 0) and request_id or id
end

local function reserve_shared_id(id, extra)
  if id ~= extra.request_id then
    redis.call('SET', reservation_key(extra), id, 'PX', KEEP_ID_MS)
  end
end

-- Call it when the request creates the job `id`. Without a unique key, its idempotency key outlasts the job.
local function take_shared_id(id, extra)
  redis.call('DEL', reservation_key(extra))
  if extra.unique then
    redis.call('SET', taken_id_key(id), '', 'PX', KEEP_ID_MS)
  end
end
