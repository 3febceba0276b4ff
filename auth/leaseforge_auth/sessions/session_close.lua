-- session_close: session -> (nothing)
--
-- Ends a browser session. Does nothing if it has already ended.
--
-- keys guard, session
-- returns the ID token of its login, or ''
-- flags allow-oom
local function session_close(K, A)
  local id_token = redis.call('HGET', K.session, 'id_token')
  redis.call('UNLINK', K.session)
  return id_token or ''
end
