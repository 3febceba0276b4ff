-- read_key: reads one key with GET, HGET, HGETALL, LRANGE or ZRANGE
--
-- Each command is written out here, because permissions.py reads the rules of the Redis users from the scripts.
--
-- keys any
-- ARGV[1] command text
-- ARGV[2...] argument bytes the words after the key
-- returns the reply of the command; empty for a missing value
-- flags no-writes
local function read_key(K, A)
  if A[1] == 'GET' then
    return redis.call('GET', K.any) or ''
  elseif A[1] == 'HGET' then
    return redis.call('HGET', K.any, unpack(A, 2)) or ''
  elseif A[1] == 'HGETALL' then
    return redis.call('HGETALL', K.any)
  elseif A[1] == 'LRANGE' then
    return redis.call('LRANGE', K.any, unpack(A, 2))
  end
  return redis.call('ZRANGE', K.any, unpack(A, 2))
end
