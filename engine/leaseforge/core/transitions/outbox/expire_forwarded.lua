-- expire_forwarded: shortens the life of the idempotency keys of follow-ups that have left their outbox
--
-- Such a key now only stops a slow worker that had read the follow-up before.
--
-- keys guard
-- ARGV[1] ttl_ms int remaining life of the keys
-- ARGV[2...] digest text
-- returns ok
-- flags allow-oom
-- uses queue
local function expire_forwarded(K, A)
  for i = 1, #A.digest do
    redis.call('PEXPIRE', PREFIX .. 'idem:' .. A.digest[i], A.ttl_ms, 'LT')
  end
  return 'ok'
end
