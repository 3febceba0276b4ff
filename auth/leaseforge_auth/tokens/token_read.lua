-- token_read: account -> account
--
-- Returns the current roles of the account of an access token, unless the token was revoked.
--
-- keys guard, account, spent
-- returns roles, epoch, generation; nothing for an unknown, disabled or ended account or a revoked token
-- flags no-writes
-- uses account_status
local function token_read(K, A)
  local account = redis.call('HMGET', K.account, 'roles', 'epoch', 'disabled', 'ends_at', 'generation')
  if not account[2] or is_blocked(account[3], account[4]) or redis.call('EXISTS', K.spent) == 1 then
    return {}
  end
  return { account[1] or '', account[2], account[5] or '' }
end
