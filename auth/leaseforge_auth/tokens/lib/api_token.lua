-- Returns the fields of an API token without its digest, or nil.
local function token_fields(id, key)
  local token = redis.call('HMGET', key, 'name', 'kind', 'owner', 'roles', 'permissions', 'created_at', 'expires_at',
    'last_used_at', 'login_within')
  if not token[1] then
    return nil
  end
  local fields = { id }
  for i = 1, 8 do
    fields[i + 1] = token[i] or ''
  end
  local last_login = token[9] and redis.call('HGET', string.sub(KEYS[1], 1, -6) .. 'account:' .. token[3], 'last_login_at')
  fields[10] = token[9] and text((tonumber(last_login) or tonumber(token[6])) + tonumber(token[9])) or ''
  return fields
end

-- True if this account created the token. Deleting an account deletes its list, so a new account with the same name
-- does not own the old tokens.
local function is_owned(id, owner)
  return redis.call('ZSCORE', string.sub(KEYS[1], 1, -6) .. 'tokens:' .. owner, id) ~= false
end
