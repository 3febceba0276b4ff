-- read_records: reads all that Redis stores of some jobs, for their copies in Postgres
--
-- keys guard, scheduled, retrying
-- ARGV[1...] id text
-- returns per job: fields and values of the record as msgpack, payload unless it is in the record, result or nil, due time or nil, steps as msgpack or nil, names of all fields of the steps if those are only their outline; an empty list if there is no such job. Stops after 4 MiB or an outline, so there may be fewer jobs than ids
-- flags no-writes
-- uses queue
local RECORDS_BYTES = 4194304

local function field_of(record, name)
  for i = 1, #record, 2 do
    if record[i] == name then
      return record[i + 1]
    end
  end
end

local function read_steps_or_outline(id, record)
  if not field_of(record, 'steps') then
    return false, {}
  elseif has_small_steps(id, field_of(record, 'step_bytes')) then
    local steps = ignore_damage(redis.pcall('HGETALL', steps_key(id)))
    return cmsgpack.pack(steps.err and {} or steps), {}
  end
  local outline, names = read_outline(id)
  return cmsgpack.pack(outline), names
end

local function read_records(K, A)
  local reply, bytes = {}, 0
  for i = 1, #A.id do
    local key = record_key(A.id[i])
    local record = ignore_damage(read_short_record(key))
    if #record == 0 then
      reply[i] = {}
    else
      local content = redis.call('MGET', key .. ':in', key .. ':out')
      local state = field_of(record, 'state')
      local due = (state == 'scheduled' or state == 'retrying') and redis.call('ZSCORE', K[state], A.id[i])
      local steps, names = read_steps_or_outline(A.id[i], record)
      reply[i] = { cmsgpack.pack(record), content[1], content[2], due, steps, names }
      bytes = bytes + #(content[1] or '') + #(content[2] or '') + #(steps or '')
      if bytes > RECORDS_BYTES or names[1] then
        break
      end
    end
  end
  return reply
end
