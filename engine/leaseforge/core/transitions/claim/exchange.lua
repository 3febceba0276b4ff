-- exchange: settles ended attempts, promotes due jobs and claims new ones in one round trip
--
-- The order matters: a job that becomes ready here can be claimed here. An error in one part does not stop the others.
-- A worker has one exchange in flight per claim key. After a lost reply it sends the same number again, which is safe:
-- see settle and claim.
--
-- keys guard, meta, counts, types, ready, running, scheduled, retrying, completed, cancelled, dead, groups, wake
-- keys outbox, claim
-- ARGV[1] run_id      text  the worker's run id
-- ARGV[2] number      int   the exchange's number within the run and queue
-- ARGV[3] lease_ms    int   length of the lease
-- ARGV[4] want        int   maximum number of jobs, 0 to 200
-- ARGV[5] needs_token int   1: takes the wake token first. Without one it does nothing, and the claim's status is refused
-- ARGV[6...] id text | token text | outcome text | result bytes | detail msgpack map or empty | follow_ups packed jobs or empty
-- returns the replies of settle, promote and claim, or an error text for a part that failed; traced transitions, if any
-- flags allow-oom
-- uses queue, crash_budget, enqueue, settle, promote, claim
-- defers settle_unfinished, continue_job, read_follow_ups, store_follow_ups, record_fault, suspend, mark_unused_steps
-- defers free_resources, promote_due, repeat_last_claim, quarantine_jobs, make_place_for_type, flush_batches
-- defers return_held_jobs, admit_or_hold, save_keys, wait_for_keys, flush_changes
-- defers deadline_of, add_limits, expire_jobs, load_claimed_job, charge_cost, pay_for_jobs, wait_for_token
-- defers assign_rate_timer, note_corrupt, read_further_entries, refuse_token
-- defers make_room_for_value, refuse_result, list_large_job

local function part(transition, K, A)
  local is_ok, reply = pcall(transition, K, A)
  if is_ok then
    return reply
  end
  return type(reply) == 'table' and reply.err or tostring(reply)
end

local MAX_PROMOTED = '200'

local function exchange(K, A)
  if A.needs_token == '1' and not redis.call('RPOP', K.wake) then
    return { {}, {}, claim_reply('refused', false, 0, {}) }
  end
  wakes_later = true
  local settled = #A.id > 0 and part(settle, K, A.rest) or {}
  -- The `then` job of a batch that has just ended is due now.
  if batch_changes then
    flush_batches()
  end
  local promoted = part(promote, K, { limit = MAX_PROMOTED })
  wakes_later = false
  local claimed = part(claim, K, { run_id = A.run_id, number = A.number, lease_ms = A.lease_ms, want = A.want })
  return { settled, promoted, claimed, traced_transitions }
end
