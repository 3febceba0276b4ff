-- The outbox holds jobs for other queues by id. For each of these queues, a sorted set keeps their order.
--
-- An entry is eight strings, each with its length in front: its origin, its queue, and the arguments of `enqueue`.
-- The origin is the id of the parent for a follow-up, `move:<position>` for a moved job, or `reply:` or `cancel:` for a
-- message of children.lua.
-- uses records

local outgoing_jobs = 0

local function pack_entry(strings)
  local parts = {}
  for i, value in ipairs(strings) do
    parts[i] = struct.pack('>I4', #value) .. value
  end
  return table.concat(parts)
end

-- `kind` is follow_up, move, reply or cancel. `batch` is the name of the job's batch, or nil.
local function read_entry(packed)
  local origin, queue, _, _, payload, _, _, extra = struct.unpack('>' .. string.rep('I4c0', 8), packed)
  extra = extra ~= '' and cmsgpack.unpack(extra) or {}
  return { kind = string.match(origin, '^(%a+):') or 'follow_up', origin = origin, payload = payload,
    order_key = PREFIX .. 'outbox:' .. queue, batch = extra.batch_queue and extra.batch_queue .. '/' .. extra.batch }
end

-- Returns whether the job is new in the outbox.
local function add_to_outbox(K, id, entry)
  if redis.call('HSETNX', K.outbox, id, entry) == 0 then
    return false
  end
  -- Each job takes more than a microsecond, so the next script starts with a higher score.
  outgoing_jobs = outgoing_jobs + 1
  ignore_damage(redis.pcall('ZADD', read_entry(entry).order_key, text(NOW_US + outgoing_jobs), id))
  return true
end
