-- trim: completed | cancelled | dead | deleted -> gone
--
-- Deletes up to `trim_limit` ended jobs, oldest first, that exceed the maximum age or number for their state. The
-- queue's own retention settings override the arguments. Jobs that ended less than `recent_ms` ago are kept, because
-- their producer may still repeat the enqueue: without the record the job would be stored again.
--
-- A completed job whose `keep_until` has not passed only leaves its set. Its keys expire at that time.
-- Deleted jobs are erased after a day, or at once while Redis is more than 80 % full.
--
-- keys guard, meta, counts, completed, cancelled, dead, deleted
-- ARGV[1] trim_limit  int maximum number of jobs to remove, 1 to 500
-- ARGV[2] recent_ms   int jobs that ended less than this long ago are kept
-- ARGV[3] age_ms      int maximum age of completed and cancelled jobs
-- ARGV[4] keep        int maximum number of completed, and of cancelled jobs
-- ARGV[5] dead_age_ms int maximum age of dead jobs
-- ARGV[6] dead_keep   int maximum number of dead jobs
-- returns number of jobs removed, 1 if the limit was reached
-- flags allow-oom
-- uses queue, deletion

-- Returns the number of entries that it removed from `deleted`.
local function trim_deleted(K, limit)
  if limit == 0 or redis.call('EXISTS', K.deleted) == 0 then
    return 0
  end
  local before = is_memory_high() and '+inf' or '(' .. text(NOW - KEEP_DELETED_MS)
  local entries, ids = redis.call('ZRANGE', K.deleted, '-inf', before, 'BYSCORE', 'LIMIT', 0, limit), {}
  for _, id in ipairs(entries) do
    local values = read_record(id)
    if values and values[1] ~= 'deleted' then
      count('dropped')
    else
      ids[#ids + 1] = id
    end
  end
  if #entries > 0 then
    redis.call('ZREM', K.deleted, unpack(entries))
    delete_jobs(ids)
  end
  return #entries
end

local function trim(K, A)
  check_sets(K)
  local left, removed, recent = tonumber(A[1]), 0, '(' .. text(NOW - tonumber(A[2]))
  local own = redis.call('HMGET', K.meta, 'keep_ms', 'keep', 'dead_keep_ms', 'dead_keep')
  for _, state in ipairs({ 'completed', 'cancelled', 'dead' }) do
    local age = tonumber(state == 'dead' and (own[3] or A[5]) or (own[1] or A[3]))
    local keep = tonumber(state == 'dead' and (own[4] or A[6]) or (own[2] or A[4]))
    local expired = redis.call('ZCOUNT', K[state], '-inf', '(' .. text(NOW - age))
    local amount = math.min(left, math.max(expired, redis.call('ZCARD', K[state]) - keep))
    if amount > 0 then
      local ids = redis.call('ZRANGE', K[state], '-inf', recent, 'BYSCORE', 'LIMIT', 0, amount)
      if #ids > 0 then
        -- The job is in another state, so only this wrong entry is removed, never the job.
        local ended = {}
        for _, id in ipairs(ids) do
          local job = read_indexed(id)
          if job and job.state ~= state then
            count('dropped')
          elseif job and state == 'completed' and int_or_zero(job.keep_until) > NOW then
            unlist_job(id, job)
            for _, suffix in ipairs(job_key_suffixes()) do
              redis.call('PEXPIREAT', record_key(id) .. suffix, text(int_or_zero(job.keep_until)))
            end
            removed = removed + 1
          else
            ended[#ended + 1] = id
            unlist_job(id, job)
            leave_group(id, job and job.fp)
          end
        end
        redis.call('ZREM', K[state], unpack(ids))
        delete_job_keys(ended)
        removed = removed + #ended
        left = left - #ids
      end
    end
  end
  if removed > 0 then
    count('trimmed', removed)
  end
  local erased = trim_deleted(K, left)
  return { removed + erased, left == erased and 1 or 0 }
end
