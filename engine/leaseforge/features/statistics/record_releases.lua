-- record_releases: stores the earliest start of each release, and keeps the latest 500 releases
--
-- keys releases
-- ARGV[1...] release text | started_at int
-- returns the number of stored releases
-- flags allow-oom

local MAX_RELEASES = 500

local function record_releases(K, A)
  for i = 1, #A.release do
    redis.call('ZADD', K.releases, 'LT', A.started_at[i], A.release[i])
  end
  redis.call('ZREMRANGEBYRANK', K.releases, 0, -MAX_RELEASES - 1)
  return redis.call('ZCARD', K.releases)
end
