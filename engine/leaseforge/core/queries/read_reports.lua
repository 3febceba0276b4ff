-- read_reports: reads this queue's counts of batches whose home is another queue
--
-- keys guard, reports
-- ARGV[1] batch text name of one batch, or empty for those whose report is due
-- ARGV[2] limit int  maximum number of batches
-- returns per batch: name, rev, open, completed, dead, cancelled, removed; rev is 0 if the counts are missing
-- flags no-writes
-- uses queue
local function read_reports(K, A)
  local names = A.batch ~= '' and { A.batch }
    or redis.call('ZRANGE', K.reports, '-inf', NOW_TEXT, 'BYSCORE', 'LIMIT', 0, A.limit)
  local reports = {}
  for i, name in ipairs(names) do
    local values = ignore_damage(redis.pcall('HMGET', batch_key(name), 'rev', 'open', 'completed', 'dead', 'cancelled',
      'removed'))
    reports[i] = { name }
    for at = 1, 6 do
      reports[i][at + 1] = int_or_zero(values[at])
    end
  end
  return reports
end
