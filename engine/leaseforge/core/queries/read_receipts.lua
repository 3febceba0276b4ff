-- read_receipts: returns the answers that enqueue has given to jobs with a receipt
--
-- keys guard
-- ARGV[1...] receipt text
-- returns the time in ms, then for each receipt: the answer, a space and the id, or empty
-- flags no-writes
-- uses queue, repeats
local function read_receipts(K, A)
  local reply = { NOW }
  for i = 1, #A.receipt do
    reply[i + 1] = redis.call('GET', receipt_key(A.receipt[i])) or ''
  end
  return reply
end
