-- account_read: account -> account
--
-- Returns the fields of an account that a login needs.
--
-- keys guard, account
-- returns password hash, roles, epoch, origin, 1 if disabled or ended; nothing for an unknown account
-- flags no-writes
-- uses account_status
local function account_read(K, A)
  local account = redis.call('HMGET', K.account, 'password', 'roles', 'epoch', 'origin', 'disabled', 'ends_at')
  if not account[3] then
    return {}
  end
  return { account[1] or '', account[2] or '', account[3], account[4] or '', is_blocked(account[5], account[6]) and '1' or '' }
end
