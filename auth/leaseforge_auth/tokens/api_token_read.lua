-- api_token_read: api token -> api token
--
-- Checks an API token and returns its permissions. A personal token is valid only while its account
-- exists, is enabled, has not ended, and has not been logged out everywhere since. With `login_within`, the
-- account must also have logged in lately. The last use is stored once a minute, unless Redis rejects writes.
--
-- keys guard, token
-- ARGV[1] digest  text  sha256 of the secret
-- returns name, kind, owner, roles, permissions, expires_at, the account's roles; nothing for an invalid token; or only login_due
-- flags optional-writes
-- uses account_status
local function api_token_read(K, A)
  local token = redis.call('HMGET', K.token, 'digest', 'name', 'kind', 'owner', 'roles', 'permissions', 'created_at',
    'expires_at', 'last_used_at', 'login_within')
  if not token[1] or token[1] ~= A[1] then
    return {}
  end
  local expires, roles = tonumber(token[8]) or 0, ''
  if expires > 0 and expires <= NOW then
    return {}
  end
  if token[3] ~= 'service' then
    -- KEYS cannot list the account, because only the token names it. All lf-auth keys share one slot.
    local account = string.sub(KEYS[1], 1, -6) .. 'account:' .. (token[4] or '')
    local stored = redis.call('HMGET', account, 'epoch', 'disabled', 'created_at', 'logged_out_at', 'roles', 'ends_at',
      'last_login_at')
    local created = tonumber(token[7]) or 0
    local is_revoked = created < (tonumber(stored[3]) or 0) or created <= (tonumber(stored[4]) or 0)
    if not stored[1] or is_blocked(stored[2], stored[6]) or is_revoked then
      return {}
    end
    if token[10] and (tonumber(stored[7]) or created) + tonumber(token[10]) <= NOW then
      return { 'login_due' }
    end
    roles = stored[5] or ''
  end
  if NOW - (tonumber(token[9]) or 0) >= 60000 then
    redis.pcall('HSET', K.token, 'last_used_at', text(NOW))
  end
  return { token[2] or '', token[3] or '', token[4] or '', token[5] or '', token[6] or '', text(expires), roles }
end
