-- forgive_debt: ends the wait that the cost of a job has caused
--
-- The queue can then start one job. A key still waits for one unit, counted from its last start.
--
-- keys guard, meta, ready, running, scheduled, wake
-- ARGV[1] key text the key whose debt it is, or empty for the debt of the queue
-- returns ok, already_done (there is no debt), not_found (no such queue)
-- flags allow-oom
-- uses queue, rate_timer
local function forgive_debt(K, A)
  check_sets(K)
  if redis.call('EXISTS', K.meta) == 0 then
    return 'not_found'
  end
  local bucket, rate = read_bucket(read_meta())
  if A.key == '' then
    if not (bucket and is_in_debt(bucket, rate)) then
      return 'already_done'
    end
    redis.call('HSET', K.meta, 'tokens', '1', 'tokens_at', NOW_TEXT)
    meta = nil
  else
    if wait_for_key_rate(read_meta(), A.key) == 0 or redis.call('DEL', PREFIX .. 'rate:' .. A.key .. '\ncost') == 0 then
      return 'already_done'
    end
    set_key_timer(A.key, NOW)
    return_held_jobs(K, read_meta())
  end
  restart_rate_timer(K)
  wake_if_claimable(K)
  return 'ok'
end
