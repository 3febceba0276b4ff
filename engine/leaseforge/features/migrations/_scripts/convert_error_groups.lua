-- convert_error_groups: turns up to 100 groups of dead jobs into error groups
--
-- keys guard
-- returns the number of groups; 0 when none is left
-- flags allow-oom
-- uses records

local MAX_GROUPS = 100

local function convert_error_groups(K, A)
  local titles = PREFIX .. 'dead:groups'
  local groups = redis.call('HKEYS', titles)
  local count = math.min(#groups, MAX_GROUPS)
  for i = 1, count do
    local group = groups[i]
    local jobs = PREFIX .. 'dead:group:' .. group
    local size = redis.call('ZCARD', jobs)
    if size > 0 then
      local job_type, kind, message = string.match(redis.call('HGET', titles, group), '^([^\n]*)\n?([^\n]*)\n?(.*)$')
      redis.call('HSET', PREFIX .. 'errors', group, redis.call('ZRANGE', jobs, -1, -1, 'WITHSCORES')[2])
      redis.call('HSET', PREFIX .. 'error:' .. group, 'first', redis.call('ZRANGE', jobs, 0, 0, 'WITHSCORES')[2],
        'total', text(size), 'type', job_type, 'kind', kind, 'message', message)
      redis.call('RENAME', jobs, PREFIX .. 'index:error:' .. group)
    end
    redis.call('HDEL', titles, group)
  end
  return count
end
