-- check_idle: checks cheaply whether the sweep of a queue can be left out
--
-- A queue is idle if no job is ready, running or due soon, and nothing was counted for 20 s. The check then counts as a
-- sweep, so that recover.lua sees no outage. An idle queue still needs a sweep every 30 s, which removes old jobs.
--
-- keys guard, meta
-- returns 1 if the queue is idle, 0 if it needs a sweep
-- flags allow-oom

-- Longer than the time between two checks.
local SOON_MS = 5000
-- With a check every 2 s, the next sweep comes within 30 s.
local SWEEP_AFTER_MS = 28000
local BUCKET_MS = 10000

local function check_idle(K, A)
  local prefix, bucket = string.sub(K.meta, 1, -#'meta' - 1), math.floor(NOW / BUCKET_MS)
  local rolled, paused, paused_keys, full_sweep_at = unpack(
    redis.call('HMGET', K.meta, 'rolled', 'paused', 'paused_keys', 'full_sweep_at'))
  if paused or paused_keys or (tonumber(rolled) or 0) <= bucket - 3 then
    return 0
  end
  -- Servers also advance `rolled`, so it does not show a sweep.
  if NOW - (stored_time(full_sweep_at) or 0) >= SWEEP_AFTER_MS then
    return 0
  end
  local stats = prefix .. 'stats:10:'
  if redis.call('EXISTS', prefix .. 'ready', prefix .. 'running', prefix .. 'outbox', prefix .. 'freed_keys',
    prefix .. 'deleted', prefix .. 'index:paging', stats .. text(bucket),
    stats .. text(bucket - 1), stats .. text(bucket - 2)) > 0 then
    return 0
  end
  local timers = { prefix .. 'scheduled', prefix .. 'retrying', prefix .. 'schedules', prefix .. 'reports' }
  if redis.call('EXISTS', unpack(timers)) > 0 then
    for _, key in ipairs(timers) do
      if redis.call('ZCOUNT', key, '-inf', text(NOW + SOON_MS)) > 0 then
        return 0
      end
    end
  end
  redis.call('HSET', K.meta, 'swept_at', NOW_TEXT)
  return 1
end
