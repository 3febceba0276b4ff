-- read_error_groups: reads some error groups
--
-- keys guard, groups
-- ARGV[1...] group text its key; at most 100
-- returns the time, and per group that exists: key, number of dead jobs, last seen, fields and values of `error:<key>`
-- flags no-writes
-- uses queue
local function read_error_groups(K, A)
  local rows = {}
  for i = 1, #A.group do
    local group = A.group[i]
    local last = redis.call('HGET', K.groups, group)
    if last then
      local fields = ignore_damage(redis.pcall('HGETALL', PREFIX .. 'error:' .. group))
      rows[#rows + 1] = { group, redis.call('ZCARD', PREFIX .. 'index:error:' .. group), int_or_zero(last),
        fields.err and {} or fields }
    end
  end
  return { NOW, rows }
end
