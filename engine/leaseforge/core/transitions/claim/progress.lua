-- progress: stores how far a running job is, and the values that its task has reported
--
-- An empty argument changes nothing. A value is stored after the attempt's fencing integer and a space, so that no
-- reader takes it for that of another attempt.
--
-- keys guard, counts
-- ARGV[1] id         text  the job
-- ARGV[2] token      text  the token it was claimed with
-- ARGV[3] progress   text  percent, a space, a note of at most 48 bytes
-- ARGV[4] task_state bytes JSON, at most as large as a result
-- ARGV[5] error_args bytes JSON, at most 1 KiB
-- returns ok, cancelled (stored, but the handler should stop), fenced
-- flags allow-oom
-- uses queue
local function progress(K, A)
  local job = load_claimed_job(A.id, A.token)
  if not job then
    count('fenced')
    return 'fenced'
  end
  local record, fence = record_key(A.id), string.match(A.token, '^%d+')
  if A.progress ~= '' then
    redis.call('HSET', record, 'progress', A.progress, 'progress_at', NOW_TEXT)
  end
  if A.task_state ~= '' then
    redis.call('HSET', record, 'task_state', fence .. ' ' .. A.task_state)
  end
  if A.error_args ~= '' then
    redis.call('HSET', record, 'error_args', fence .. ' ' .. A.error_args)
  end
  return job.cancel_requested == '1' and 'cancelled' or 'ok'
end
