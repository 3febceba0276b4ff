-- run_command: runs one command on the server that has a queue
--
-- keys guard
-- ARGV[1...] word bytes
-- returns the reply of the command
-- flags allow-oom
local function run_command(K, A)
  return redis.call(unpack(A.rest))
end
