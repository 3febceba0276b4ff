-- record_rollbacks: stores the release of each queue, and a rollback if a queue returns to an earlier release
--
-- Several queues that return to the same release make one rollback. The latest 100 rollbacks are kept.
--
-- keys releases, rollbacks, deployed
-- ARGV[1...] queue text | release text | started_at int
-- returns the number of stored rollbacks
-- flags allow-oom

-- Returns when a release last replaced another one, in ms.
local function deployed_at(K, release)
  for _, entry in ipairs(redis.call('ZRANGE', K.rollbacks, 0, -1, 'REV')) do
    local at, name = string.match(entry, '^(%d+) (.*)$')
    if name == release then
      return tonumber(at)
    end
  end
  return tonumber(redis.call('ZSCORE', K.releases, release)) or 0
end

local MAX_ROLLBACKS = 100

local function record_rollbacks(K, A)
  for i = 1, #A.queue do
    local previous = redis.call('HGET', K.deployed, A.queue[i])
    if previous ~= A.release[i] then
      local previous_at = previous and deployed_at(K, previous)
      if previous_at and deployed_at(K, A.release[i]) < previous_at and previous_at < tonumber(A.started_at[i]) then
        redis.call('ZADD', K.rollbacks, A.started_at[i], A.started_at[i] .. ' ' .. A.release[i])
      end
      redis.call('HSET', K.deployed, A.queue[i], A.release[i])
    end
  end
  redis.call('ZREMRANGEBYRANK', K.rollbacks, 0, -MAX_ROLLBACKS - 1)
  return redis.call('ZCARD', K.rollbacks)
end
