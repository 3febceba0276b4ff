-- recover: running with an expired lease -> ready | retrying | dead | cancelled
--
-- Recovers up to `limit` jobs whose worker stopped renewing their leases. After its first loss a job returns to its old
-- place at once, after later ones with a backoff. More than `max_recoveries` losses make it dead as poison. A lost
-- lease never counts as a failed attempt. It counts as no crash either for a deferred job that was not started.
--
-- After an outage workers get time to renew first, or every running job would run twice: if no sweep ran for half a
-- lease, nothing is recovered for the next third of a lease. Such a pause happens at most once per lease, and once per
-- 5 s if leases are shorter. Otherwise sweeps that are slower than a lease would never recover anything. A lease counts
-- as `lease_cap_ms` at most, so that one worker with a long lease does not delay the recovery of all others.
--
-- keys guard, meta, counts, types, ready, running, retrying, cancelled, dead, groups, wake
-- ARGV[1] limit           int maximum number of jobs, 1 to 200
-- ARGV[2] max_recoveries  int lost leases and crashes allowed; one more makes a job poison
-- ARGV[3] backoff_base_ms int pause before the second recovery, doubled each time
-- ARGV[4] backoff_cap_ms  int longest pause
-- ARGV[5] spread          int 0 to 1000, spreads recovered jobs over up to half the pause (1000)
-- ARGV[6] lease_cap_ms    int longest lease that counts for the pause after an outage
-- returns recovered (ready or retrying), dead, 1 if the limit was reached, (id, type, attempts) of each new poison job
-- flags allow-oom
-- uses queue, crash_budget, lost_lease

-- Shortens the pause by a share that depends on the job id. One of the jobs that were lost together may have killed
-- their worker. If all returned at the same time, it would take the others down again. The order is reversed after each
-- loss.
local function spread_pause(id, before, pause, spread)
  local share = tonumber(string.sub(redis.sha1hex(id), 1, 4), 16) / 0xffff
  if before % 2 == 0 then
    share = 1 - share
  end
  return math.floor(pause * (1 - spread / 1000 * share / 2))
end

local DEFAULT_LEASE_MS = 10000
local MIN_GRACE_INTERVAL_MS = 5000

-- Notes the time of this sweep. Returns false while workers get time to renew after a gap between sweeps.
local function may_recover(K, lease_cap)
  local meta = redis.call('HMGET', K.meta, 'lease_ms', 'swept_at', 'recover_from')
  local lease = math.min(tonumber(meta[1]) or DEFAULT_LEASE_MS, lease_cap)
  local swept, from = stored_time(meta[2]), stored_time(meta[3], lease_cap)
  local grace = math.floor(lease / 3)
  if swept and NOW - swept > lease / 2
    and not (from and NOW - (from - grace) < math.max(lease, MIN_GRACE_INTERVAL_MS)) then
    from = NOW + grace
    redis.call('HSET', K.meta, 'recover_from', text(from))
  end
  redis.call('HSET', K.meta, 'swept_at', text(NOW))
  return not from or NOW >= from
end

-- Ends the attempt of a job whose lease has expired.
local function recover_job(K, job, max_recoveries, base, cap, spread)
  local before = int_or_zero(job.recoveries)
  local pause = before > 0 and spread_pause(job.id, before, math.min(cap, base * 2 ^ (before - 1)), spread) or nil
  if job.deferred_at and not job.cancel_requested then
    -- Only once: a worker also starts the job if its confirmation fails.
    local fields = { token = '', deferred_at = false }
    undo_attempt(job, fields)
    change_state(job, 'retrying', fields, text(NOW + (pause or 0)))
    return
  end
  record_lost_lease(job)
  charge_crash(K, job, max_recoveries, pause, { token = '' })
  trace_transition('lost:' .. job.state, job.id, job.traceparent, job.attempts)
end

local function recover(K, A)
  check_sets(K)
  local limit, max_recoveries = tonumber(A.limit), tonumber(A.max_recoveries)
  local base, cap, spread = tonumber(A.backoff_base_ms), tonumber(A.backoff_cap_ms), tonumber(A.spread)
  if not may_recover(K, tonumber(A.lease_cap_ms)) then
    return { 0, 0, 0, {} }
  end
  local expired = redis.call('ZRANGE', K.running, '-inf', text(NOW), 'BYSCORE', 'LIMIT', 0, limit)
  local recovered, dead, poison = 0, 0, {}
  for _, id in ipairs(expired) do
    local job, fault = load_job(id)
    if not job then
      redis.call('ZREM', K.running, id)
      quarantine(K, id, fault)
      dead = dead + 1
    elseif job.state ~= 'running' then
      redis.call('ZREM', K.running, id)
      count('dropped')
    else
      recover_job(K, job, max_recoveries, base, cap, spread)
      if job.state == 'dead' then
        dead = dead + 1
        poison[#poison + 1] = { id, job.type or 'unknown', int_or_zero(job.attempts) }
      elseif job.state ~= 'cancelled' then
        count('recovered')
        recovered = recovered + 1
      end
    end
  end
  if #expired > 0 then
    wake_if_claimable(K)
  end
  return { recovered, dead, #expired == limit and 1 or 0, poison }
end
