-- log: adds lines to the log of a running job
--
-- Lines are numbered within the attempt, so a repeated call adds none twice. The last 200 lines of a job are kept.
-- While Redis is almost full, no line is stored.
--
-- keys guard, counts
-- ARGV[1] id    text the job
-- ARGV[2] token text the token it was claimed with
-- ARGV[3] first int  number of the first line, from 1
-- ARGV[4...] line text
-- returns ok, cancelled (stored, but the handler should stop), fenced
-- flags allow-oom
-- uses queue, details
local function log(K, A)
  local first = tonumber(A.first)
  local job = load_claimed_job(A.id, A.token)
  if not job then
    count('fenced')
    return 'fenced'
  end
  local fence = string.match(A.token, '^%d+')
  local logged_fence, logged = string.match(job.logged or '', '^(%d+):(%d+)$')
  local last = logged_fence == fence and tonumber(logged) or 0
  local key = record_key(A.id) .. ':log'
  local is_full, has_dropped = is_almost_full(), false
  for i = 1, #A.line do
    local number = first + i - 1
    if number > last then
      if is_full then
        has_dropped = true
      else
        redis.call('RPUSH', key, cmsgpack.pack({ number, NOW, fence, A.line[i] }))
      end
      last = number
    end
  end
  if has_dropped then
    note_dropped_details(A.id)
  end
  redis.call('LTRIM', key, -MAX_LOG_LINES, -1)
  redis.call('HSET', record_key(A.id), 'logged', fence .. ':' .. text(last))
  return job.cancel_requested == '1' and 'cancelled' or 'ok'
end
