-- withdraw_claim: keeps a claim that still waits in Redis from taking jobs
--
-- It stores the claim's number without jobs. So the claim counts as a repeat: see claim/lib/claim_repeats.lua.
--
-- keys guard, ready, running, wake, claim
-- ARGV[1] number   int the exchange's number within the run and queue
-- ARGV[2] lease_ms int length of the lease
-- returns 1, or 0 if the claim has taken jobs already
-- flags allow-oom
-- uses claim_repeats
local function withdraw_claim(K, A)
  local number, last = tonumber(A.number), redis.call('GET', K.claim)
  if last then
    local last_number, _, ids = unpack((cmsgpack.unpack(last)))
    if last_number >= number then
      return #ids > 0 and 0 or 1
    end
  end
  save_claim(K, number, 0, {}, tonumber(A.lease_ms))
  return 1
end
