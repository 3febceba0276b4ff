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
    local last = redis.call('HGET', K.groups, A.group[i])
    if last then
      local fields = ignore_damage(redis.pcall('HGETALL', PREFIX .. 'error:' .. A.group[i]))
      rows[#rows + 1] = { A.group[i], redis.call('ZCARD', PREFIX .. 'index:error:' .. A.group[i]), int_or_zero(last),
        fields.err and {} or fields }
    end
  end
  return { NOW, rows }
end
