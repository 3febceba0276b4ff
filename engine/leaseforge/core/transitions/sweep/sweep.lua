-- sweep: recovers, promotes and trims jobs of a queue, and rolls up its statistics
--
-- Any number of workers may sweep the same queue: each expired lease and each due job is handled once. The sweep also
-- replaces a wake token that a worker took before it died, and resumes a queue or key whose pause has ended.
-- check_idle.lua must notice every kind of work that cannot wait for 30 s.
--
-- A call that is repeated after a lost reply sweeps again. It also returns the poison jobs of its earlier tries.
--
-- keys guard, meta, counts, types, ready, running, scheduled, retrying, completed, cancelled, dead, groups, wake
-- keys outbox, deleted
-- ARGV[1] limit           int maximum number of jobs to recover, and to promote
-- ARGV[2] max_recoveries  int lost leases and crashes allowed; one more makes a job poison
-- ARGV[3] backoff_base_ms int pause before the second recovery, doubled each time
-- ARGV[4] backoff_cap_ms  int longest pause
-- ARGV[5] spread          int 0 to 1000, spreads recovered jobs over up to half the pause (1000)
-- ARGV[6] lease_cap_ms    int longest lease that counts for the pause after an outage
-- ARGV[7] trim_limit      int maximum number of jobs to remove, 1 to 500
-- ARGV[8] recent_ms       int jobs that ended less than this long ago are kept
-- ARGV[9] age_ms          int maximum age of completed and cancelled jobs
-- ARGV[10] keep            int maximum number of completed, and of cancelled jobs
-- ARGV[11] call_id         text the same in each try of one call
-- ARGV[12] rest_ms        int if not 0: other calls with `rest_ms` then do nothing for this long, or until work is due
-- returns recovered, dead, promoted, trimmed, ms until the next due job or schedule or -1, 1 to call again at once, outbox size plus due reports of batches and jobs with pages of children to do, due schedules, 1 if a check of children is due, new poison jobs as in recover, the reply of take_dropped; traced transitions, if any
-- flags allow-oom
-- uses queue, deletion, crash_budget, recover, promote, trim, take_dropped, roll_up, read_due_schedules
-- defers load_job, recover_job, quarantine, follow_clock
-- defers promote_due, return_held_jobs, remove_ended, delete_jobs, make_room, remove_large_jobs
-- defers count_excess_results, trim_without_results, trim_children, find_rank, without_cancelling_jobs
-- defers end_due_key_pauses, check_lines, flush_batches, flush_index

local function end_due_pause(K)
  local until_ms = read_meta().paused and int_or_zero(redis.call('HGET', K.meta, 'paused_until')) or 0
  if until_ms > 0 and until_ms <= NOW then
    redis.call('HDEL', K.meta, 'paused', 'paused_until', 'paused_by', 'pause_note')
    read_meta().paused = nil
  end
end

local KEEP_POISON_MS = 3600000

-- Returns the poison jobs of all tries of a call, and keeps them for further tries. Only this caller reports them.
local function collect_poison(call_id, found)
  local key = PREFIX .. 'poison:' .. call_id
  local stored = redis.call('GET', key)
  local jobs = stored and cmsgpack.unpack(stored) or {}
  for _, job in ipairs(found) do
    jobs[#jobs + 1] = job
  end
  if #found > 0 then
    redis.call('SET', key, cmsgpack.pack(jobs), 'PX', KEEP_POISON_MS)
  end
  return jobs
end

-- Lets the timers in a sorted set end within `wait_ms`.
local function shorten_timers(key, wait_ms)
  local latest = text(NOW + wait_ms)
  for _, member in ipairs(ignore_damage(redis.pcall('ZRANGE', key, '(' .. latest, '+inf', 'BYSCORE'))) do
    redis.call('ZADD', key, latest, member)
  end
end

-- After the clock was set back, leases and timers end too late. The due times of jobs stay.
local function follow_clock(K, meta)
  shorten_timers(K.running, int_or_zero(meta.lease_ms))
  shorten_timers(PREFIX .. 'freed_keys', 0)
  shorten_timers(PREFIX .. 'reports', 0)
  meta.check_at = nil
  redis.call('HDEL', K.meta, 'check_at')
end

local function sweep(K, A)
  local rest_ms = tonumber(A.rest_ms)
  if rest_ms > 0 and (stored_time(redis.call('HGET', K.meta, 'next_sweep_at'), rest_ms) or 0) > NOW then
    return { 0, 0, 0, 0, -1, 0, 0, {}, 0, collect_poison(A.call_id, {}), {} }
  end
  local recovered = recover(K, { limit = A.limit, max_recoveries = A.max_recoveries,
    backoff_base_ms = A.backoff_base_ms, backoff_cap_ms = A.backoff_cap_ms, spread = A.spread,
    lease_cap_ms = A.lease_cap_ms })
  local poison = collect_poison(A.call_id, recovered[4])
  local promoted = promote(K, { limit = A.limit })
  local trimmed = trim(K, { trim_limit = A.trim_limit, recent_ms = A.recent_ms, age_ms = A.age_ms, keep = A.keep,
    refused_bytes = '0' })
  roll_up(K, {})
  if read_meta().full_sweep_at and not stored_time(read_meta().full_sweep_at) then
    follow_clock(K, read_meta())
  end
  redis.call('HSET', K.meta, 'full_sweep_at', NOW_TEXT)
  end_due_pause(K)
  if read_meta().paused_keys then
    end_due_key_pauses(K, read_meta())
  end
  if read_meta().held then
    if read_meta().ordered then
      check_lines()
    end
    return_held_jobs(K, read_meta())
  end
  wake_if_claimable(K)

  local schedules, due = unpack(read_due_schedules(K, {}))
  for _, key in ipairs({ K.scheduled, K.retrying }) do
    local first = redis.call('ZRANGE', key, 0, 0, 'WITHSCORES')[2]
    if first then
      local wait = math.max(0, tonumber(first) - NOW)
      due = due < 0 and wait or math.min(due, wait)
    end
  end
  local full = recovered[3] == 1 or promoted == tonumber(A.limit) or trimmed[2] == 1
  if rest_ms > 0 and not full and #schedules == 0 then
    redis.call('HSET', K.meta, 'next_sweep_at', text(NOW + math.min(rest_ms, due < 0 and rest_ms or math.floor(due))))
  end
  -- An outbox of the wrong type counts as 1, so that the worker tries to forward and reports the error.
  local left = ignore_damage(redis.pcall('HLEN', K.outbox))
  local reports = int_or_zero(ignore_damage(redis.pcall('ZCOUNT', PREFIX .. 'reports', '-inf', NOW_TEXT)))
  local is_check_due = read_meta().steps and int_or_zero(read_meta().check_at) <= NOW
    and redis.call('EXISTS', K.scheduled) == 1
  return { recovered[1], recovered[2], promoted, trimmed[1], math.ceil(due), full and 1 or 0,
    (type(left) == 'number' and left or 1) + reports + count_paging_jobs(), schedules, is_check_due and 1 or 0, poison, take_dropped(K, {}),
    traced_transitions }
end
