-- take_wake_tokens: takes the wake tokens of several queues without waiting
--
-- Not for a cluster, where the queues lie in different slots. After a lost reply, any of the tokens may be gone.
-- A key of the wrong type is ignored here; the waiting workers report it.
--
-- keys guard
-- ARGV[1] queues text names, separated by spaces
-- returns the queues that had a token
-- flags allow-oom
local function take_wake_tokens(K, A)
  local found = {}
  for queue in string.gmatch(A[1], '%S+') do
    if type(redis.pcall('RPOP', 'lf:{' .. queue .. '}:wake')) == 'string' then
      found[#found + 1] = queue
    end
  end
  return found
end
