-- claim: ready -> running | scheduled | cancelled
--
-- Claims up to `want` jobs, highest priority first, then oldest first. Each gets a lease and a new fencing token. A
-- claim never exceeds the queue's limits for running jobs and for units per second.
--
-- `select_jobs` and `start_jobs` are the plain case. The other cases are in lib/:
--
-- claim_keys       A job is held in `scheduled` if its key is paused or at a limit, or if an ordered job comes first.
-- rates            A job pays its cost.
-- rate_timer       One worker learns when a rate allows the next job.
-- skipped_jobs     An expired job is cancelled, and an unreadable one becomes dead.
-- claim_repeats    A claim that is sent again gets no new jobs.
--
-- keys guard, meta, counts, types, ready, running, dead, groups, wake, scheduled, claim
-- ARGV[1] run_id   text  the worker's run id
-- ARGV[2] number   int   the exchange's number within the run and queue
-- ARGV[3] lease_ms int   length of the lease
-- ARGV[4] want     int   maximum number of jobs, 0 to 200
-- returns a status, the jobs, and when to claim again: see claim/lib/claim_reply.lua
-- flags allow-oom
-- uses queue, expiry, claim_reply, claim_repeats, claim_keys, skipped_jobs, rate_timer

-- A claim stops before its payloads exceed this size.
local CLAIM_BYTES = 4194304
local UNKNOWN_PAYLOAD_BYTES = 16384

-- Takes up to `limit` jobs from the front of `ready`. `bucket` has the tokens of the queue's rate, or is nil.
-- Returns a selection:
--   jobs              the jobs to start
--   used_entries      the number of entries that must leave `ready`
--   limit, extra_cost see `charge_cost`
--   corrupt, expired  see `read_ready_job`
--   hook_bytes        the size of the payloads that the hooks of the expired jobs copy
--   keys              see `admit_or_hold`
--   looks_further     a job was held or has expired, so a later one may take its place
local function select_jobs(K, meta, limit, bucket)
  local entries = limit > 0 and redis.call('ZRANGE', K.ready, '0', text(limit - 1)) or {}
  local jobs, taken, used, bytes = {}, 0, 0, 0
  local selection = { jobs = jobs, used_entries = 0, limit = limit, extra_cost = 0, hook_bytes = 0,
    looks_further = false }
  while taken < selection.limit and entries[used + 1] and selection.hook_bytes < MAX_READ_BYTES do
    local entry = entries[used + 1]
    local job = read_ready_job(selection, entry)
    local size = job and job.size and tonumber(job.size) or UNKNOWN_PAYLOAD_BYTES
    if job and bytes + size > CLAIM_BYTES and taken > 0 then
      break
    end
    if job and (not job.key or admit_or_hold(K, meta, selection, entry, job)) then
      taken, bytes = taken + 1, bytes + size
      jobs[taken] = job
      if job.cost and bucket then
        charge_cost(selection, job, bucket)
      end
    end
    used = used + 1
    if selection.looks_further and taken < selection.limit and used == #entries then
      read_further_entries(K, entries)
    end
  end
  selection.used_entries = used
  return selection
end

-- Gives each job a token and a lease.
local function start_jobs(K, meta, jobs, run_id, number, lease)
  -- Fencing numbers must rise even if Redis lost its last writes in a restart, so they are at least the time in us.
  local fence = math.max(int_or_zero(meta.fence) + 1, NOW_US)
  local expiry, scores, ids, waits = text(NOW + lease), {}, {}, {}
  for i = 1, #jobs do
    local job = jobs[i]
    local id, token, attempts = job.id, string.format(TOKEN_FORMAT, fence + i - 1, run_id), plus_one(job.attempts)
    redis.call('HSET', job.record, 'state', 'running', 'token', token, 'started_at', NOW_TEXT, 'worker', run_id,
      'attempts', attempts, 'rev', plus_one(job.rev))
    job.token, job.attempts = token, attempts
    add_start(waits, job.type, job.ready_at)
    scores[2 * i - 1] = expiry
    scores[2 * i] = id
    ids[i] = id
  end
  redis.call('ZADD', K.running, unpack(scores))
  save_claim(K, number, fence, ids, lease)
  redis.call('HSET', K.meta, 'fence', text(fence + #jobs))
  if lease > int_or_zero(meta.lease_ms) then
    redis.call('HSET', K.meta, 'lease_ms', text(lease))
  end
  count('claimed', #jobs)
  for job_type, times in pairs(waits) do
    count_state(job_type, 'ready', 'running', count_durations(K, 'wait', job_type, times))
  end
end

-- Arranges the next claim: wakes one more worker if jobs are left, or sets a rate's timer. `allowed` is the number of
-- jobs that the queue's limits allowed before this claim. Returns `wait` and `more` for the reply.
local function plan_next_claim(K, meta, run_id, claimed, allowed, bucket, rate)
  local left = redis.call('ZCARD', K.ready)
  local more = math.max(0, math.min(left, allowed - claimed, math.floor(bucket or left)))
  if more > 0 then
    wake(K)
  end
  local wait = wait_for_rates(meta, bucket, rate, left, more)
  if wait or meta.rate_timer_at then
    wait = assign_rate_timer(K, meta, run_id, wait, claimed > 0)
  end
  return wait, more
end

local function claim(K, A)
  check_sets(K)
  local run_id, number, lease, want = A.run_id, tonumber(A.number), tonumber(A.lease_ms), tonumber(A.want)
  local meta = read_meta()
  if meta.fault then
    error(meta.fault)
  end
  local repeated = want > 0 and answer_if_repeated(K, run_id, number, lease)
  if repeated then
    return repeated
  end

  if meta.held or meta.key_rate then
    return_held_jobs(K, meta)
  end
  local allowed, is_paused, bucket, rate = claim_limit(K, math.huge)
  if is_paused then
    return claim_reply('paused', false, 0, {})
  end

  local selection = select_jobs(K, meta, math.min(want, allowed), bucket)
  local jobs = selection.jobs
  local keys_may_have_room = selection.keys and save_keys(meta, selection.keys)
  read_payloads_or_skip(selection)
  if selection.used_entries > 0 then
    redis.call('ZREMRANGEBYRANK', K.ready, '0', text(selection.used_entries - 1))
  end
  if #jobs > 0 then
    start_jobs(K, meta, jobs, run_id, number, lease)
    bucket = bucket and pay_for_jobs(K, selection, bucket)
  end

  if selection.corrupt then
    quarantine_jobs(K, selection.corrupt)
  end
  if selection.expired then
    expire_jobs(K, selection.expired)
  end
  if keys_may_have_room then
    return_held_jobs(K, meta)
  end

  local wait, more = plan_next_claim(K, meta, run_id, #jobs, allowed, bucket, rate)
  local spare = meta.max_running and int_or_zero(meta.max_running) - redis.call('ZCARD', K.running)
  return claim_reply(#jobs > 0 and 'ok' or 'empty', wait, more, jobs, spare)
end
