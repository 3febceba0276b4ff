-- run_command: runs one command on the server that has a queue
--
-- KEYS[1] guard none never exists, see lib/queue.lua
-- ARGV[1...] word bytes
-- returns the reply of the command
-- flags allow-oom
local function run_command(K, A)
  return redis.call(unpack(A))
end
