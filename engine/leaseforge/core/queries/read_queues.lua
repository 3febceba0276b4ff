-- read_queues: reads the names of all queues
--
-- keys queues
-- returns their names
-- flags no-writes
local function read_queues(K, A)
  return redis.call('ZRANGE', K.queues, 0, -1)
end
