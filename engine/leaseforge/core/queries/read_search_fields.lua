-- read_search_fields: reads the search fields that workers have published
--
-- keys fields
-- returns members and scores
-- flags no-writes
local function read_search_fields(K, A)
  return redis.call('ZRANGE', K.fields, 0, -1, 'WITHSCORES')
end
