-- mark_reported: sets the time of the next report of batches
--
-- While a batch waits, its report is repeated every 30 s, because a failover may lose one. When it is over, this queue's
-- counts expire. Counts that have changed since they were read stay due, behind the other reports.
--
-- keys guard, reports
-- ARGV[1...] batch text | rev int | answer waiting, over or failed
-- returns ok
-- flags allow-oom
-- uses queue

local REPORT_INTERVAL_MS = 30000

local function mark_reported(K, A)
  for i = 1, #A.batch do
    local name, key, answer = A.batch[i], batch_key(A.batch[i]), A.answer[i]
    local rev = int_or_zero(ignore_damage(redis.pcall('HGET', key, 'rev')))
    if answer == 'failed' or rev ~= tonumber(A.rev[i]) then
      redis.call('ZADD', K.reports, 'XX', NOW_TEXT, name)
    elseif answer == 'waiting' then
      redis.call('ZADD', K.reports, 'XX', text(NOW + REPORT_INTERVAL_MS), name)
    else
      redis.call('ZREM', K.reports, name)
      redis.call('PEXPIRE', key, text(KEEP_BATCH_MS))
    end
  end
  return 'ok'
end
