-- read_queues: reads the names of all queues
--
-- keys queues
-- returns names in alphabetical order
-- flags no-writes
local function read_queues(K, A)
  local names = redis.call('ZRANGE', K.queues, 0, -1)
  table.sort(names)
  return names
end
