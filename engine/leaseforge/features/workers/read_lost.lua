-- read_lost: reads the jobs whose leases a worker lost within the last hour, or the jobs that crashed twice
--
-- keys guard, lost
-- returns per job, newest loss first: id, type, current state; deleted jobs are left out
-- flags no-writes
-- uses queue
local function read_lost(K, A)
  local rows = {}
  for _, id in ipairs(redis.call('LRANGE', K.lost, 0, -1)) do
    local record = read_record(id, 'type')
    if record then
      rows[#rows + 1] = { id, record[2] or '', record[1] }
    end
  end
  return rows
end
