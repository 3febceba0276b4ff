-- read_releases: reads the releases, oldest first
--
-- keys releases
-- returns releases and their start times
-- flags no-writes
local function read_releases(K, A)
  return redis.call('ZRANGE', K.releases, -500, -1, 'WITHSCORES')
end
