-- Recognizes a repeated request by its id or its idempotency key.

local function request_key(id)
  return PREFIX .. 'idem:request:' .. id
end

-- It holds the first answer for a job of a database transaction, a space and the id.
local function receipt_key(receipt)
  return request_key('receipt:' .. receipt)
end

-- Returns the job that the request `id` has already changed, or nothing.
local function find_request(id, seen_in_call)
  return seen_in_call['request:' .. id] or redis.call('MGET', request_key(id))[1]
end

-- Returns whether a request equals the one that used its idempotency key first. idempotency.py explains the hashes.
local function is_repeat(extra, first_hash, seen_in_call)
  local sorted, name = extra.body_sorted or extra.body, 'idem:' .. extra.idem .. ':sorted'
  return first_hash == extra.body or first_hash == extra.body_layout_1 or first_hash == sorted
    or (seen_in_call[name] or redis.pcall('GET', PREFIX .. name)) == sorted
end

-- An idempotency key holds the hash of its request, one character as a mark, and the id of its job.
local HASH_LENGTH = 64

-- Keeps the keys of lists and of single jobs apart. The first to use a digest leaves its mark between hash and id, and
-- the other kind gets a second name. An entry with a space in place of the mark fits both kinds.
local function choose_idem(extra)
  local second = extra.idem .. extra.idem_mark
  local mark = string.sub(redis.call('GET', PREFIX .. 'idem:' .. extra.idem) or '', HASH_LENGTH + 1, HASH_LENGTH + 1)
  local is_of_other_kind = mark ~= '' and mark ~= ' ' and mark ~= extra.idem_mark
  return (is_of_other_kind or redis.call('EXISTS', PREFIX .. 'idem:' .. second) == 1) and second or extra.idem
end
