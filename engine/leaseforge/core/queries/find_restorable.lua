-- find_restorable: returns the deletions that may still have jobs to restore
--
-- Reads up to 100 jobs that were deleted in the time of each deletion. If there are more, it counts as restorable.
--
-- keys guard, deleted
-- ARGV[1...] operation text | start_ms int | end_ms int
-- returns the operations
-- flags no-writes
-- uses queue
local MAX_READ = 100

local function has_jobs(K, operation, start_ms, end_ms)
  local ids = redis.call('ZRANGE', K.deleted, start_ms, end_ms, 'BYSCORE', 'LIMIT', 0, MAX_READ + 1)
  if #ids > MAX_READ then
    return true
  end
  for _, id in ipairs(ids) do
    local record = read_record(id, 'last_op')
    if record and record[2] == operation then
      return true
    end
  end
  return false
end

local function find_restorable(K, A)
  local found = {}
  for i = 1, #A.operation do
    if has_jobs(K, A.operation[i], A.start_ms[i], A.end_ms[i]) then
      found[#found + 1] = A.operation[i]
    end
  end
  return found
end
