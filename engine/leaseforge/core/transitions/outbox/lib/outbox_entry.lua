-- The form of an entry in the outbox. Scripts of producers use it, so it names no key that they may not use.
--
-- An entry is eight strings, each with its length in front: its origin, its queue, and the arguments of `enqueue`.
-- The origin is the id of the parent for a follow-up, `move:<position>` for a moved job, or `reply:` or `cancel:` for a
-- message of children.lua.

-- The size of the payloads that this script has packed.
local packed_bytes = 0

-- One expression copies a large payload once. `table.concat` would copy it three times.
local function pack_entry(strings)
  local function length(i)
    return struct.pack('>I4', #strings[i])
  end
  packed_bytes = packed_bytes + #strings[5]
  return length(1) .. strings[1] .. length(2) .. strings[2] .. length(3) .. strings[3] .. length(4) .. strings[4]
    .. length(5) .. strings[5] .. length(6) .. strings[6] .. length(7) .. strings[7] .. length(8) .. strings[8]
end

-- `kind` is follow_up, move, reply or cancel. `batch` is the name of the job's batch, or nil.
local function read_entry(packed)
  local origin, queue, id, job_type, payload, priority, _, extra = struct.unpack('>' .. string.rep('I4c0', 8), packed)
  extra = extra ~= '' and cmsgpack.unpack(extra) or {}
  return { kind = string.match(origin, '^(%a+):') or 'follow_up', origin = origin, queue = queue, payload = payload,
    batch = extra.batch_queue and extra.batch_queue .. '/' .. extra.batch, changed_types = extra.changed_types,
    request = { id = id, type = job_type, payload = payload, priority = priority }, extra = extra }
end
