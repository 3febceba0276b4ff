-- api_token_names: api tokens -> api tokens
--
-- Returns the names of service tokens. An expired token keeps its entry until a new token takes the name.
-- A replaced token is listed until its replacement is used.
--
-- keys guard, services
-- returns name and id of each
-- flags no-writes
local function api_token_names(K, A)
  local reply = redis.call('HGETALL', K.services)
  for i = 1, #reply, 2 do
    local token = redis.call('HMGET', PREFIX .. 'token:' .. reply[i + 1], 'replaces', 'last_used_at')
    if token[1] and not token[2] then
      reply[#reply + 1] = reply[i]
      reply[#reply + 1] = token[1]
    end
  end
  return reply
end
