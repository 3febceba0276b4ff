-- Tells one worker when a rate allows the next job. Otherwise every worker would ask for every job.
--
-- If that worker is full then, its call wakes another. If it is gone, a sweep does.
-- uses notify, rates, fairness

-- A worker that passes the timer on asks this much later, because the wake token may be seen late.
local SPARE_TIMER_MS = 20

-- Returns the ms until the rate of the queue or of a key allows a job, or false if no rate is in the way.
-- `left` jobs are ready, and `more` of them can be claimed now.
local function wait_for_rates(meta, bucket, rate, left, more)
  -- During a debt an enqueue wakes no worker, so one must know its end even if no job is left.
  if bucket and bucket < math.min(left, 1) then
    return wait_for_token(bucket, rate)
  elseif meta.key_rate and more == 0 then
    return wait_for_keys()
  end
  return false
end

local function clear_rate_timer(K)
  redis.call('HDEL', K.meta, 'rate_timer_at', 'rate_timer_owner')
end

-- Call it when a wait may have become shorter. A worker then asks for the new one.
local function restart_rate_timer(K)
  if redis.call('HEXISTS', K.meta, 'rate_timer_at') == 1 then
    clear_rate_timer(K)
    wake(K)
  end
end

-- Returns the ms after which this worker asks again, or false if another worker's timer ends in time.
local function assign_rate_timer(K, meta, run_id, wait, has_claimed)
  if not wait then
    clear_rate_timer(K)
    return false
  end
  -- Waits are rounded up, so two of them can differ by 1 ms.
  if meta.rate_timer_owner ~= run_id and (stored_time(meta.rate_timer_at, wait + 1) or 0) > NOW then
    return false
  end
  -- With the timer, this worker would get every job. So an idle one takes it.
  if has_claimed then
    clear_rate_timer(K)
    wake(K)
    return wait + SPARE_TIMER_MS
  end
  redis.call('HSET', K.meta, 'rate_timer_at', text(NOW + wait), 'rate_timer_owner', run_id)
  return wait
end
