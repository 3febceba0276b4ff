-- replace_layout: changes the layout version, unless another process has changed it
--
-- keys guard
-- ARGV[1] expected text the stored version
-- ARGV[2] version  text the new one
-- returns the version that is stored now
-- flags allow-oom
-- uses records
local function replace_layout(K, A)
  if redis.call('GET', PREFIX .. 'schema') == A.expected then
    redis.call('SET', PREFIX .. 'schema', A.version)
  end
  return redis.call('GET', PREFIX .. 'schema')
end
