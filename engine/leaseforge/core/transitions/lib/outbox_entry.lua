-- The form of an entry in the outbox. Scripts of producers use it, so it names no key that they may not use.
--
-- An entry is eight strings, each with its length in front: its origin, its queue, and the arguments of `enqueue`.
-- The origin is the id of the parent for a follow-up, `move:<position>` for a moved job, or `reply:` or `cancel:` for a
-- message of children.lua.

local function pack_entry(strings)
  local parts = {}
  for i, value in ipairs(strings) do
    parts[i] = struct.pack('>I4', #value) .. value
  end
  return table.concat(parts)
end

-- `kind` is follow_up, move, reply or cancel. `batch` is the name of the job's batch, or nil.
local function read_entry(packed)
  local origin, queue, id, job_type, payload, priority, _, extra = struct.unpack('>' .. string.rep('I4c0', 8), packed)
  extra = extra ~= '' and cmsgpack.unpack(extra) or {}
  return { kind = string.match(origin, '^(%a+):') or 'follow_up', origin = origin, queue = queue, payload = payload,
    batch = extra.batch_queue and extra.batch_queue .. '/' .. extra.batch, changed_types = extra.changed_types,
    request = { id = id, type = job_type, payload = payload, priority = priority }, extra = extra }
end
