-- The outbox holds jobs for other queues by id. For each of these queues, a sorted set keeps their order.
-- uses records

local outgoing_jobs = 0

-- Returns the key that orders the jobs for the queue of an entry. The queue is the entry's second string.
local function outbox_order_key(entry)
  local _, queue = struct.unpack('>I4c0I4c0', entry)
  return PREFIX .. 'outbox:' .. queue
end

-- Returns whether the job is new in the outbox.
local function add_to_outbox(K, id, entry)
  if redis.call('HSETNX', K.outbox, id, entry) == 0 then
    return false
  end
  -- Each job takes more than a microsecond, so the next script starts with a higher score.
  outgoing_jobs = outgoing_jobs + 1
  ignore_damage(redis.pcall('ZADD', outbox_order_key(entry), text(NOW_US + outgoing_jobs), id))
  return true
end
