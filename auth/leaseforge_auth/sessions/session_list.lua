-- session_list: sessions -> sessions
--
-- Returns the active sessions of an account, newest first.
--
-- keys guard, account, sessions
-- returns digest, created_at, seen_at, address, agent each
-- flags no-writes
-- uses account_status
local function session_list(K, A)
  local reply = {}
  local known = redis.call('HMGET', K.account, 'epoch', 'disabled', 'ends_at')
  for _, digest in ipairs(redis.call('ZREVRANGE', K.sessions, 0, -1)) do
    local session = redis.call('HMGET', PREFIX .. 'session:' .. digest, 'epoch', 'created_at', 'seen_at',
      'address', 'agent')
    if session[1] and session[1] == known[1] and not is_blocked(known[2], known[3]) then
      reply[#reply + 1] = digest
      for i = 2, 5 do
        reply[#reply + 1] = session[i] or ''
      end
    end
  end
  return reply
end
