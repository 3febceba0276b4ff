-- set_queue_journal: turns the journal of one queue on or off
--
-- A reader of the stream learns from `unjournaled_at` that changes are missing because the journal was off.
--
-- A new queue gets the setting after its first jobs, which may have ended by then. So the script writes ended jobs to the
-- stream. The reader finds the unfinished ones itself.
--
-- keys guard, meta, changes
-- ARGV[1] setting text refuse:<entries>, accept:<entries> or off
-- ARGV[2] is_known int 1: also if the queue has no job, because Postgres has jobs of it
-- ARGV[3] is_new int 1: the journal was on in other queues when this one was created
-- returns ok, not_found (the queue never had a job)
-- flags allow-oom
-- uses queue

local MAX_ENDED_JOBS = 10000
local IDS_PER_ENTRY = 1000

-- Writes the latest jobs of each ended state.
local function write_ended_jobs(K)
  for _, state in ipairs({ 'completed', 'cancelled', 'dead' }) do
    local ids = ignore_damage(redis.pcall('ZRANGE', PREFIX .. state, -MAX_ENDED_JOBS, -1))
    for first = 1, #ids, IDS_PER_ENTRY do
      local last = math.min(first + IDS_PER_ENTRY - 1, #ids)
      ignore_damage(redis.pcall('XADD', K.changes, '*', 'ids', table.concat(ids, ' ', first, last)))
    end
  end
end

local function set_queue_journal(K, A)
  if A.is_known == '0' and redis.call('EXISTS', K.meta) == 0 then
    return 'not_found'
  end
  local before = redis.call('HGET', K.meta, 'journal')
  if A.setting == 'off' then
    redis.call('UNLINK', K.changes)
    redis.call('HDEL', K.meta, 'journaled')
  elseif before == 'off' then
    redis.call('HSET', K.meta, 'unjournaled_at', NOW_TEXT)
  elseif not before and A.is_new == '1' then
    write_ended_jobs(K)
  end
  redis.call('HSET', K.meta, 'journal', A.setting)
  return 'ok'
end
