-- update_commits: adds and removes the entries of database commits whose jobs are not stored yet
--
-- See client/commit_order.py. The key is in the family `idem`, which the ACL of each producer allows.
--
-- keys guard
-- ARGV[1] keep_ms int the lifetime of an entry
-- ARGV[2] added   bytes an entry, or empty
-- ARGV[3...] removed bytes
-- returns all entries, oldest first
-- uses queue
-- flags allow-oom
local function update_commits(K, A)
  local key = PREFIX .. 'idem:commit:order'
  redis.call('ZREMRANGEBYSCORE', key, '-inf', NOW_TEXT)
  for i = 3, #A do
    redis.call('ZREM', key, A[i])
  end
  if A[2] ~= '' then
    redis.call('ZADD', key, text(NOW + tonumber(A[1])), A[2])
    redis.call('PEXPIRE', key, A[1])
  end
  return redis.call('ZRANGE', key, 0, -1)
end
