-- Gives duplicates one id while they wait for the commits of their database transactions.
--
-- Each program may save the id in a row before its commit. So the first preview reserves an id, and the first commit
-- stores its job under that id. `extra.reservation` names the reservation. `extra.fallback_id` identifies the request.
-- uses queue, debounce

local KEEP_RESERVATION_MS = '600000'
-- A commit repeats its call for a minute. A unique job may end meanwhile, and must not be stored again.
local KEEP_COMMIT_MS = '120000'

local function reservation_key(extra)
  return PREFIX .. 'idem:reserved:' .. extra.reservation
end

-- Returns the id under which the request would create its job. A job with the request's own id is that of a duplicate.
local function choose_reserved_id(id, extra, seen_in_call)
  id = redis.call('GET', reservation_key(extra)) or id
  return (seen_in_call[id] or redis.call('EXISTS', record_key(id)) == 1) and extra.fallback_id or id
end

local function reserve_id(id, extra)
  redis.call('SET', reservation_key(extra), id, 'PX', KEEP_RESERVATION_MS)
end

-- Call it when the request creates the job `id`.
local function take_reserved_id(id, extra)
  redis.call('DEL', reservation_key(extra))
  redis.call('SET', request_key(extra.fallback_id), id, 'PX', KEEP_COMMIT_MS)
end
