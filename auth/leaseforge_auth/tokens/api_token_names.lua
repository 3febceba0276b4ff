-- api_token_names: api tokens -> api tokens
--
-- Returns the names of service tokens. An expired token keeps its entry until a new token takes the name.
--
-- keys guard, services
-- returns name and id of each
-- flags no-writes
local function api_token_names(K, A)
  return redis.call('HGETALL', K.services)
end
