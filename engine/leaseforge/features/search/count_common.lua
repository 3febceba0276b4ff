-- count_common: counts the jobs that are in all of some sets
--
-- The time grows with the smallest set. The caller limits its size.
--
-- keys guard
-- ARGV[1...] set text index:<name>, or a state other than ready
-- returns the number of jobs
-- flags no-writes
-- uses queue
local function count_common(K, A)
  local keys = {}
  for i = 1, #A.set do
    keys[i] = PREFIX .. A.set[i]
  end
  return redis.call('ZINTERCARD', #keys, unpack(keys))
end
