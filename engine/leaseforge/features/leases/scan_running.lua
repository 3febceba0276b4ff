-- scan_running: reads about 500 running jobs of a queue
--
-- Renewals reorder the set all the time, so only a scan meets every job. It may meet a job twice.
--
-- keys guard, running
-- ARGV[1] cursor text 0, or the cursor of the last reply
-- returns next cursor (0 at the end), JSON list of {id, type, worker, started_at} or nil without jobs
-- flags no-writes
-- uses records
local function scan_running(K, A)
  local cursor, found = unpack(redis.call('ZSCAN', K.running, A[1], 'COUNT', 500))
  local rows = {}
  for i = 1, #found, 2 do
    local record = read_record(found[i], 'type', 'worker', 'started_at')
    if record and record[1] == 'running' then
      rows[#rows + 1] = { found[i], record[2] or 'unknown', record[3] or '', int_or_zero(record[4]) }
    end
  end
  return { cursor, #rows > 0 and cjson.encode(rows) }
end
