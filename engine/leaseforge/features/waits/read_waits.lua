-- read_waits: reads jobs with the step at which they wait
--
-- Leaves out a job that waits at no step.
--
-- keys guard
-- ARGV[1...] id text
-- returns per job: id, record fields and values, name and fields of the step
-- flags no-writes
-- uses queue
local function read_waits(K, A)
  local found = {}
  for i = 1, #A.id do
    local state, waits, name = unpack(read_record(A.id[i], 'waits', 'step') or {})
    local packed = state == 'scheduled' and name and waits == kind_of(name) and read_step_value(A.id[i], name)
    if packed then
      found[#found + 1] = { A.id[i], redis.call('HGETALL', record_key(A.id[i])), name, packed }
    end
  end
  return found
end
