-- move_auth_keys: renames the keys of accounts, sessions, tokens and the audit trail among the next keys of the server
--
-- keys guard
-- ARGV[1] cursor text 0 for the first call
-- ARGV[2] prefix text the new start of their names
-- returns the next cursor, the number of renamed keys, a new name that is taken or nothing
-- flags allow-oom
-- uses records
local FAMILIES = { accounts = true, admins = true, account = true, views = true, session = true, sessions = true,
  token = true, tokens = true, services = true, spent = true, attempts = true, audit = true, oidc = true, person = true }

local PAGE_SIZE = 1000

local function move_auth_keys(K, A)
  local cursor, keys = unpack(redis.call('SCAN', A.cursor, 'MATCH', PREFIX .. '*', 'COUNT', PAGE_SIZE))
  local moved = 0
  for _, key in ipairs(keys) do
    local name = string.sub(key, #PREFIX + 1)
    -- SCAN may return a key twice.
    if FAMILIES[string.match(name, '^[^:]*')] and redis.call('EXISTS', key) == 1 then
      if redis.call('RENAMENX', key, A.prefix .. name) == 0 then
        return { cursor, moved, A.prefix .. name }
      end
      moved = moved + 1
    end
  end
  return { cursor, moved }
end
