-- read_search_fields: reads the search fields that workers have published
--
-- KEYS[1] fields zset field name, space, job type -> time of the first publication
-- returns members and scores
-- flags no-writes
local function read_search_fields(K, A)
  return redis.call('ZRANGE', K.fields, 0, -1, 'WITHSCORES')
end
