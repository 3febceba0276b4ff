-- read_due_schedules: the schedules of a queue that are due
--
-- keys guard
-- returns their names, the ms until the next other one or -1
-- flags no-writes
-- uses records

local MAX_DUE_SCHEDULES = 1000

local function read_due_schedules(K, A)
  local key = PREFIX .. 'schedules'
  if int_or_zero(ignore_damage(redis.pcall('ZCARD', key))) == 0 then
    return { {}, -1 }
  end
  local first = redis.call('ZRANGE', key, '(' .. NOW_TEXT, '(inf', 'BYSCORE', 'LIMIT', 0, 1, 'WITHSCORES')[2]
  local due = redis.call('ZRANGE', key, '-inf', NOW_TEXT, 'BYSCORE', 'LIMIT', 0, MAX_DUE_SCHEDULES)
  return { due, first and tonumber(first) - NOW or -1 }
end
