-- api_token_list: api tokens -> api tokens
--
-- Returns a page of API tokens without their digests, newest first.
--
-- keys guard, list
-- ARGV[1] offset  int
-- ARGV[2] count   int
-- returns total number, then id, name, kind, owner, roles, permissions, created_at, expires_at, last_used_at, login due at each
-- flags no-writes
-- uses api_token
local function api_token_list(K, A)
  local reply = { redis.call('ZCARD', K.list) }
  local last = tonumber(A[1]) + tonumber(A[2]) - 1
  for _, id in ipairs(redis.call('ZREVRANGE', K.list, A[1], text(last))) do
    for _, value in ipairs(token_fields(id, string.sub(KEYS[1], 1, -6) .. 'token:' .. id) or {}) do
      reply[#reply + 1] = value
    end
  end
  return reply
end
