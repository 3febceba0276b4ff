-- publish_search_fields: replaces the search fields of a worker's tasks
--
-- A field that was already published keeps its time. If there are too many fields, the oldest are removed.
-- The first decimal of a score is the position of the field in the task's list, 0 to 7.
--
-- keys fields
-- ARGV[1] limit int maximum number of fields
-- ARGV[2...] type text | names text, separated by spaces
-- returns number of fields
-- flags allow-oom
local function publish_search_fields(K, A)
  local published = redis.call('ZRANGE', K.fields, 0, -1)
  local types, declared = {}, {}
  for i = 1, #A.type do
    types[A.type[i]] = true
    local position = 0
    for name in string.gmatch(A.names[i], '%S+') do
      local entry = name .. ' ' .. A.type[i]
      declared[entry] = true
      local since = math.floor(tonumber(redis.call('ZSCORE', K.fields, entry) or NOW))
      redis.call('ZADD', K.fields, text(since) .. '.' .. position, entry)
      position = position + 1
    end
  end
  for _, entry in ipairs(published) do
    if types[string.match(entry, ' (.*)')] and not declared[entry] then
      redis.call('ZREM', K.fields, entry)
    end
  end
  redis.call('ZREMRANGEBYRANK', K.fields, 0, -tonumber(A.limit) - 1)
  return redis.call('ZCARD', K.fields)
end
