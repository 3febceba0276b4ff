-- configure: changes a queue's limits and retention
--
-- An empty value clears a setting, `~` leaves it unchanged. A higher limit wakes a worker at once.
-- Units that a rate has paid stay paid until that rate is removed.
--
-- keys guard, meta, ready, running, wake, scheduled
-- ARGV[1] max_running  int   maximum number of running jobs
-- ARGV[2] rate         float units per second
-- ARGV[3] burst        int   units that an idle queue may save up, at least 1; default: a tenth of the rate
-- ARGV[4] keep_ms      int   maximum age of completed and cancelled jobs
-- ARGV[5] keep         int   maximum number of completed, and of cancelled jobs
-- ARGV[6] dead_keep_ms int   maximum age of dead jobs
-- ARGV[7] dead_keep    int   maximum number of dead jobs
-- ARGV[8] key_limit    int   maximum number of running jobs of one key
-- ARGV[9] stuck_after_ms int run time after which a job is reported as stuck
-- ARGV[10] key_rate    float units per second of one key
-- returns 1 if the new burst has no rate, or else 0
-- flags allow-oom
-- uses queue, rate_timer

-- Gives the new rate the bucket of the `old` limits. A full bucket stays full, also if it has grown.
local function carry_bucket(K, old)
  local rate = tonumber(read_meta().rate or '')
  local bucket, _, burst = read_bucket(old)
  if rate and bucket and bucket < burst then
    -- `tokens_at` stays, because it identifies the job that caused a debt.
    local tokens = bucket - (NOW - int_or_zero(old.tokens_at)) * rate / 1000
    redis.call('HSET', K.meta, 'tokens', string.format('%.6f', tokens))
  else
    redis.call('HDEL', K.meta, 'tokens', 'tokens_at')
  end
  meta = nil
  restart_rate_timer(K)
end

local function configure(K, A)
  check_sets(K)
  local old = read_meta()
  -- Creates the queue, also if no limit is left.
  redis.call('HSETNX', K.meta, 'seq', '0')
  local changes = { max_running = A.max_running, rate = A.rate, burst = A.burst, keep_ms = A.keep_ms, keep = A.keep,
    dead_keep_ms = A.dead_keep_ms, dead_keep = A.dead_keep, key_limit = A.key_limit,
    stuck_after_ms = A.stuck_after_ms, key_rate = A.key_rate }
  for name, value in pairs(changes) do
    if value == '' then
      redis.call('HDEL', K.meta, name)
    elseif value ~= '~' then
      redis.call('HSET', K.meta, name, value)
    end
  end
  meta = nil
  if read_meta().rate ~= old.rate or read_meta().burst ~= old.burst then
    carry_bucket(K, old)
  end
  if read_meta().key_rate and not old.key_rate then
    redis.call('HSET', K.meta, 'key_rate_at', text(NOW_US))
    meta = nil
  end
  if A.key_limit ~= '~' or A.key_rate ~= '~' then
    ignore_damage(redis.pcall('ZUNIONSTORE', PREFIX .. 'freed_keys', 1, PREFIX .. 'held_keys'))
    return_held_jobs(K, read_meta())
  end
  if read_meta().key_rate ~= old.key_rate then
    restart_rate_timer(K)
  end
  wake_if_claimable(K)
  return (A.burst ~= '~' and A.burst ~= '' and not read_meta().rate) and 1 or 0
end
