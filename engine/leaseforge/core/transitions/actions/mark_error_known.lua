-- mark_error_known: marks an error group as known, or removes the mark
--
-- keys guard, groups
-- ARGV[1] group text its key
-- ARGV[2] known int  1 sets the mark, 0 removes it
-- returns ok or not_found
-- flags allow-oom
-- uses queue
local function mark_error_known(K, A)
  if redis.call('HEXISTS', K.groups, A.group) == 0 then
    return 'not_found'
  end
  redis.call('HSET', PREFIX .. 'error:' .. A.group, 'known', A.known)
  return 'ok'
end
