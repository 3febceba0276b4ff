-- read_dead_groups: reads some groups of dead jobs
--
-- KEYS[1] guard  none never exists, see lib/queue.lua
-- KEYS[2] groups hash groups of dead jobs: key -> title
-- ARGV[1...] group text its key; at most 100
-- returns per group that has jobs: key, title (three lines: job type, error kind, message), size, first and last death
-- flags no-writes
-- uses queue
local function read_dead_groups(K, A)
  local rows = {}
  for i = 1, #A do
    local key = PREFIX .. 'index:error:' .. A[i]
    local size = redis.call('ZCARD', key)
    if size > 0 then
      rows[#rows + 1] = { A[i], redis.call('HGET', K.groups, A[i]) or '', size,
        redis.call('ZRANGE', key, 0, 0, 'WITHSCORES')[2], redis.call('ZRANGE', key, -1, -1, 'WITHSCORES')[2] }
    end
  end
  return rows
end
