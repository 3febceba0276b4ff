-- receive_reports: adds the counts of another queue to batches whose home is this queue
--
-- A report holds all counts of that queue and a rising number. A repeated or late report changes nothing.
--
-- keys guard
-- ARGV[1] source text the queue that reports
-- ARGV[2...] batch text | rev int | open int | completed int | dead int | cancelled int | removed int
-- returns per batch: waiting, or over if it needs no further report
-- flags allow-oom
-- uses queue
local function receive_reports(K, A)
  local field, replies = 'report:' .. A.source, {}
  for i = 1, #A.batch do
    local name, last = A.batch[i], {}
    local stored = ignore_damage(redis.pcall('HMGET', batch_key(name), 'is_started', field))
    for number in string.gmatch(stored[2] or '', '%d+') do
      last[#last + 1] = number
    end
    if stored[1] and tonumber(A.rev[i]) > int_or_zero(last[1]) then
      local report = { A.rev[i], A.open[i], A.completed[i], A.dead[i], A.cancelled[i], A.removed[i] }
      redis.call('HSET', batch_key(name), field, table.concat(report, ' '))
      for at, outcome in ipairs({ 'open', 'completed', 'dead', 'cancelled', 'removed' }) do
        count_member(name, nil, outcome, tonumber(report[1 + at]) - int_or_zero(last[1 + at]))
      end
    end
    -- A report that ends the batch is still answered with waiting, so it is repeated in case a failover loses it.
    -- Open members of an unknown batch are reported again too, because the journal may restore it.
    replies[#replies + 1] = (waiting_state(name) or (not stored[1] and A.open[i] ~= '0')) and 'waiting' or 'over'
  end
  return replies
end
