-- read_dead_group_sizes: counts the jobs of each group of dead jobs
--
-- KEYS[1] guard  none never exists, see lib/queue.lua
-- KEYS[2] groups hash groups of dead jobs: key -> title
-- returns key and size of each group
-- flags no-writes
-- uses queue
local function read_dead_group_sizes(K, A)
  local sizes = {}
  for _, key in ipairs(redis.call('HKEYS', K.groups)) do
    local size = redis.call('ZCARD', PREFIX .. 'index:error:' .. key)
    if size > 0 then
      sizes[#sizes + 1] = key
      sizes[#sizes + 1] = size
    end
  end
  return sizes
end
