-- The outbox holds jobs for other queues by id. For each of these queues, a sorted set keeps their order.
-- uses records, outbox_entry

local outgoing_jobs = 0

local function order_key_of(entry)
  return PREFIX .. 'outbox:' .. entry.queue
end

-- Returns whether the job is new in the outbox.
local function add_to_outbox(K, id, entry)
  if redis.call('HSETNX', K.outbox, id, entry) == 0 then
    return false
  end
  -- Each job takes more than a microsecond, so the next script starts with a higher score.
  outgoing_jobs = outgoing_jobs + 1
  ignore_damage(redis.pcall('ZADD', order_key_of(read_entry(entry)), text(NOW_US + outgoing_jobs), id))
  return true
end
