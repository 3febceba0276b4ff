-- confirm_start: notes that a deferred job starts, so that a lost lease counts against it again
--
-- keys guard, counts
-- ARGV[1] id    text the job
-- ARGV[2] token text the token it was claimed with
-- returns ok, fenced
-- flags allow-oom
-- uses queue
local function confirm_start(K, A)
  if not load_claimed_job(A.id, A.token) then
    count('fenced')
    return 'fenced'
  end
  redis.call('HDEL', record_key(A.id), 'deferred_at')
  return 'ok'
end
