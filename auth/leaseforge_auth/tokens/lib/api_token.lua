-- Shared by the scripts for API tokens.
-- uses account_status

-- Returns the roles of a token's creator, the time at which the creator must have logged in again, and `generation`.
-- The roles are '' once a login is due. A personal token stores `login_within`; a service token uses the server's.
-- Returns nothing if the account is deleted, disabled, has ended, was removed from the settings, or was logged out
-- everywhere after the token was created.
local function read_creator(kind, owner, created_at, login_within, service_login_within)
  -- KEYS cannot list the account, because only the token names it. All lf-auth keys share one slot.
  local account = redis.call('HMGET', PREFIX .. 'account:' .. (owner or ''), 'epoch', 'disabled',
    'ends_at', 'created_at', 'logged_out_at', 'roles', 'last_login_at', 'origin', 'generation')
  local created = tonumber(created_at) or 0
  local is_revoked = created < (tonumber(account[4]) or 0) or created <= (tonumber(account[5]) or 0)
  local is_removed = account[8] == 'settings' and account[6] == ''
  if not account[1] or is_blocked(account[2], account[3]) or is_revoked or is_removed then
    return nil
  end
  if kind == 'service' then
    login_within = account[8] == 'oidc' and service_login_within
  end
  local login_due_at = login_within and (tonumber(account[7]) or created) + tonumber(login_within)
  local is_login_due = login_due_at and login_due_at <= NOW
  return is_login_due and '' or account[6] or '', login_due_at, account[9]
end

-- Returns the fields of an API token without its digest, and whether it is active: a personal token ends with its account.
-- Returns nil for an unknown token.
local function token_fields(id, key, service_login_within)
  local token = redis.call('HMGET', key, 'name', 'kind', 'owner', 'roles', 'permissions', 'created_at', 'expires_at',
    'last_used_at', 'login_within')
  if not token[1] then
    return nil
  end
  local is_service = token[2] == 'service'
  local roles, login_due_at = read_creator(token[2], token[3], token[6], token[9], service_login_within)
  local fields = { id }
  for i = 1, 8 do
    fields[i + 1] = token[i] or ''
  end
  fields[10] = login_due_at and not is_service and text(login_due_at) or ''
  fields[11] = roles or ''
  return fields, is_service or roles ~= nil
end

-- True if this account created the token. Deleting an account deletes its list, so a new account with the same name
-- does not own the old tokens.
local function is_owned(id, owner)
  return redis.call('ZSCORE', PREFIX .. 'tokens:' .. owner, id) ~= false
end

-- Jobs belong to the name of a service token, so the name is remembered after the token has ended.
local function store_service_end(service_ends, name, id, owner, ends_at)
  redis.call('HSET', service_ends, name, id .. ' ' .. owner .. ' ' .. text(ends_at))
end

-- Remembers the token with this name that works longest. A replacement can expire or be revoked first.
local function store_last_service_end(service_ends, tokens, name)
  local latest = 0
  for _, id in ipairs(redis.call('ZREVRANGE', tokens, 0, -1)) do
    local token = redis.call('HMGET', PREFIX .. 'token:' .. id, 'kind', 'name', 'owner', 'expires_at')
    if token[1] == 'service' and token[2] == name then
      local expires_at = tonumber(token[4]) or 0
      local ends_at = expires_at > 0 and expires_at or math.huge
      if ends_at > latest then
        latest = ends_at
        store_service_end(service_ends, name, id, token[3], expires_at)
      end
    end
  end
end

-- Returns the id of the newest service token with this name. `services` is not enough: a replacement can expire first.
local function find_service_token(tokens, name)
  for _, id in ipairs(redis.call('ZREVRANGE', tokens, 0, -1)) do
    local token = redis.call('HMGET', PREFIX .. 'token:' .. id, 'kind', 'name')
    if token[1] == 'service' and token[2] == name then
      return id
    end
  end
end
