-- read_outbox: reads some follow-ups that wait for other queues, in random order
--
-- KEYS[1] guard  none never exists, see lib/queue.lua
-- KEYS[2] outbox hash follow-ups for other queues
-- KEYS[3] reports zset batch name -> time of its next report
-- ARGV[1] limit int maximum number, 1 to 200
-- returns size of the outbox, packed follow-ups, number of due reports of batches
-- flags no-writes
-- uses queue
local function read_outbox(K, A)
  local flat = redis.call('HRANDFIELD', K.outbox, A[1], 'WITHVALUES')
  local entries = {}
  for i = 2, #flat, 2 do
    entries[#entries + 1] = flat[i]
  end
  local reports = int_or_zero(ignore_damage(redis.pcall('ZCOUNT', K.reports, '-inf', NOW_TEXT)))
  return { redis.call('HLEN', K.outbox), entries, reports }
end
