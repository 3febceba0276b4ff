-- read_task_info: reads the payload schema or the defaults of a job type
--
-- keys values
-- ARGV[1] type text the job type
-- returns the value, or empty
-- flags no-writes
local function read_task_info(K, A)
  return redis.call('HGET', K.values, A[1]) or ''
end
