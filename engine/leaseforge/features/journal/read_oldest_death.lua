-- read_oldest_death: reads when the oldest dead job died
--
-- keys guard, dead
-- returns the time, or empty if there is no dead job
-- flags no-writes
local function read_oldest_death(K, A)
  return redis.call('ZRANGE', K.dead, 0, 0, 'WITHSCORES')[2] or ''
end
