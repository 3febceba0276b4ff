-- read_stack: reads a worker's last answer to a request for the stack of a job
--
-- keys stack
-- returns the answer, or empty
-- flags no-writes
local function read_stack(K, A)
  return redis.call('GET', K.stack) or ''
end
