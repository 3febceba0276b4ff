-- Makes a claim safe to send twice.
--
-- A worker numbers its claims. If a reply was lost, it sends the same number again: no new job is claimed. It gets the
-- jobs of the first try that still run under their tokens, with new leases. An older number claims nothing.
-- A worker has two lanes, each with its own claim key. A claim that the other lane has overtaken also claims nothing,
-- because the worker starts jobs in the order of its numbers. Its standing claim has a third key, and the first lane can
-- overtake it.
-- uses records, settings, notify, claim_reply

-- A worker renews only jobs that have arrived. So a repeat's leases last a second longer for this many bytes.
-- That is 2 Mbit/s, less than timeouts.py and read_outbox.lua assume: a lease that is too short runs a job twice.
local REPEAT_BYTES_PER_S = 262144

local function save_claim(K, number, fence, ids, lease)
  redis.call('SET', K.claim, cmsgpack.pack({ number, fence, ids }), 'PX', text(2 * lease))
end

-- Answers a repeated claim: returns the jobs of the last claim that still run under their tokens, with new leases.
-- The first of `ids` got the fencing number `fence`.
local function repeat_last_claim(K, run_id, fence, ids, lease)
  local jobs, scores, bytes = {}, {}, 0
  for i, id in ipairs(ids) do
    local job = load_job_to_claim(id)
    if job and job.state == 'running' and job.token == string.format(TOKEN_FORMAT, fence + i - 1, run_id) then
      job.attempts, job.payload = int_or_zero(job.attempts or '1'), read_payload(id) or ''
      jobs[#jobs + 1] = job
      bytes = bytes + #job.payload
    end
  end
  lease = lease + 1000 * math.floor(bytes / REPEAT_BYTES_PER_S)
  for i, job in ipairs(jobs) do
    scores[2 * i - 1], scores[2 * i] = text(NOW + lease), job.id
  end
  if #scores > 0 then
    redis.call('ZADD', K.running, 'XX', unpack(scores))
    redis.call('PEXPIRE', K.claim, text(2 * lease))
  end
  -- The exchange that called this has settled and promoted jobs without waking a worker: see `wakes_later`.
  local more = claim_limit(K, redis.call('ZCARD', K.ready))
  if more > 0 then
    wake(K)
  end
  return claim_reply('already_done', false, more, jobs)
end

-- Returns the reply to a claim that is repeated or overtaken, and nil for a new one.
local function answer_if_repeated(K, run_id, number, lease)
  local last = redis.call('GET', K.claim)
  if last then
    local last_number, fence, ids = unpack((cmsgpack.unpack(last)))
    if last_number >= number then
      -- A lower number is a late copy of an earlier request. No worker waits for its reply, so it must not get jobs.
      return repeat_last_claim(K, run_id, fence, last_number == number and ids or {}, lease)
    end
  end
  local first_lane = PREFIX .. 'claim:' .. run_id
  local other_lane = redis.call('GET', K.claim == first_lane and first_lane .. ':1' or first_lane)
  if other_lane and cmsgpack.unpack(other_lane)[1] > number then
    return repeat_last_claim(K, run_id, 0, {}, lease)
  end
end
