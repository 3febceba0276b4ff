-- add_members: (nothing) -> ready | scheduled, as members of a batch
--
-- Stores jobs as enqueue does, and notes how many this producer has sent to this queue. Jobs that it sent before are
-- duplicates, even if they have new ids or have been removed meanwhile.
--
-- keys guard, meta, counts, ready, running, scheduled, wake
-- ARGV[1] batch    text name of the batch
-- ARGV[2] producer text id of the producer
-- ARGV[3] offset   int  number of jobs that it has sent to this queue before these
-- ARGV[4...] id text | type text | payload bytes | priority int32 | delay_ms int | extra msgpack map or empty
-- returns the reply of enqueue
-- uses queue, enqueue
local function add_members(K, A)
  local key, field, jobs = batch_key(A[1]), 'sent:' .. A[2], { unpack(A, 4) }
  local offset, size = tonumber(A[3]), #jobs / 6
  local repeated = math.max(0, math.min(size, int_or_zero(redis.call('HGET', key, field)) - offset))
  local stored = enqueue(K, { unpack(jobs, 1 + 6 * repeated) })
  if stored[1] == 'journal_full' then
    return stored
  end
  if repeated < size then
    redis.call('HSET', key, field, text(offset + size))
    -- The key must be reported and expire even if all jobs were duplicates.
    count_member(A[1], nil, 'open', 0)
  end
  for i = 3, #stored do
    stored[i][1] = stored[i][1] + repeated
  end
  for position = 1, repeated do
    stored[#stored + 1] = { position, 'duplicate', jobs[6 * position - 5] }
  end
  return stored
end
