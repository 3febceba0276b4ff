-- account_create: (nothing) -> account
--
-- Creates an account.
--
-- keys guard, accounts, account
-- ARGV[1] username  text
-- ARGV[2] password  text  argon2id hash, '' for single sign-on
-- ARGV[3] roles     text  separated by commas
-- ARGV[4] origin    text  cli, api or oidc
-- ARGV[5] ends_at   text  Unix time in ms, '' for never
-- ARGV[6] temporary int   1: the password works only to choose a new one
-- returns answer (created, conflict: the name is taken)
-- flags allow-oom
-- uses account
local function account_create(K, A)
  if is_username_taken(K.accounts, A[1]) then
    return 'conflict'
  end
  redis.call('SADD', K.accounts, A[1])
  redis.call('HSET', K.account, 'password', A[2], 'roles', A[3], 'epoch', text(NOW_US), 'origin', A[4],
    'created_at', text(NOW), 'changed_at', text(NOW))
  if A[5] ~= '' then
    redis.call('HSET', K.account, 'ends_at', A[5])
  end
  if A[6] == '1' then
    redis.call('HSET', K.account, 'temporary', A[2])
  end
  set_generation(A[1], K.account)
  list_admin(A[1], A[3], '')
  return 'created'
end
