-- account_seen: account -> account
--
-- Stores the time of a successful login.
--
-- keys guard, account
-- returns answer (ok, not_found)
-- flags allow-oom
local function account_seen(K, A)
  if redis.call('EXISTS', K.account) == 0 then
    return 'not_found'
  end
  redis.call('HSET', K.account, 'last_login_at', text(NOW))
  return 'ok'
end
