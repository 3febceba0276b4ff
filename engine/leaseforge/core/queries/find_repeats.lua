-- find_repeats: tells which requests this queue has stored before, by their id or their idempotency key
--
-- keys guard
-- ARGV[1...] id text | idempotency msgpack map with the hashes of the request, or empty
-- returns for each request 1 or 0
-- flags no-writes
-- uses queue, repeats
local function find_repeats(K, A)
  local reply = {}
  for i = 1, #A.id do
    local is_known = redis.call('EXISTS', record_key(A.id[i])) == 1
    if not is_known and A.idempotency[i] ~= '' then
      local hashes = cmsgpack.unpack(A.idempotency[i])
      hashes.idem = hashes.idem_mark and choose_idem(hashes) or hashes.idem
      local used = redis.call('GET', PREFIX .. 'idem:' .. hashes.idem)
      is_known = used and is_repeat(hashes, string.sub(used, 1, HASH_LENGTH), {})
    end
    reply[#reply + 1] = is_known and 1 or 0
  end
  return reply
end
