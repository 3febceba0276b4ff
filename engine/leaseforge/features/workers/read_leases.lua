-- read_leases: reads the leases and tokens of jobs that a worker reported
--
-- keys guard, running
-- ARGV[1...] id text
-- returns now, then per id: token, lease expiry, attempts, progress, cancel_requested, parts; empty if it does not run
-- flags no-writes
-- uses queue
local function read_leases(K, A)
  local rows = {}
  for i = 1, #A.id do
    local expiry = redis.call('ZSCORE', K.running, A.id[i])
    local record = read_record(A.id[i], 'token', 'attempts', 'progress', 'cancel_requested', 'parts')
    rows[i] = expiry and record and { record[2], expiry, record[3], record[4], record[5], record[6] } or {}
  end
  return { NOW, rows }
end
