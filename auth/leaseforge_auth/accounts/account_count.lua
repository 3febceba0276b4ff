-- account_count: accounts -> accounts
--
-- Counts all accounts.
--
-- keys guard, accounts
-- returns number of accounts
-- flags no-writes
local function account_count(K, A)
  return redis.call('SCARD', K.accounts)
end
