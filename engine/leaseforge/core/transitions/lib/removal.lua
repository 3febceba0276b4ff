-- Removes ended jobs whose retention is over.
-- uses state, details, error_messages
-- flush 5 after remove_ended: expire_kept_indexes()

-- Other clients wait while a script reads jobs to learn their sizes. So a search ends with the job that reaches this.
local SEARCH_BYTES = 262144

-- Returns how many bytes a queue may keep of one kind of details in one state, or of completed jobs, while Redis is
-- short of memory: a tenth of the free memory, and at least a thousandth of the limit. `extra_bytes` count as used.
local function allowance(extra_bytes)
  return math.max((read_memory().limit - memory.used - (extra_bytes or 0)) / 10, memory.limit / 1000)
end

-- lib/room.lua cannot find a job after it has left its set. So the job loses its details now, if they would exceed the
-- allowance in each completed job of the queue. Returns the size that they had.
local function drop_details_before_unlisting(K, id)
  local stored_bytes = memory_above(DROP_DETAILS_ABOVE) and stored_details_bytes(id) or 0
  for _, kind in ipairs(stored_bytes > 0 and { EARLIER_ATTEMPTS, LOG_LINES, TRACEBACKS } or {}) do
    local bytes, kept = measure_details(id, kind)
    if bytes * redis.call('ZCARD', K.completed) > allowance() then
      keep_only(id, kind, kept)
    end
  end
  return stored_bytes
end

local MAX_EXPIRED_JOBS = 1000

-- Removes expired jobs from an index of kept jobs, and lets the index expire with its last job.
local function expire_kept_index(key)
  local last_end = ignore_damage(redis.pcall('ZRANGE', key, -1, -1, 'WITHSCORES'))[2]
  if not last_end then
    return
  end
  local expired = redis.call('ZRANGE', key, '-inf', '(' .. NOW_TEXT, 'BYSCORE', 'LIMIT', 0, MAX_EXPIRED_JOBS)
  if expired[1] then
    redis.call('ZREM', key, unpack(expired))
  end
  redis.call('PEXPIREAT', key, text(int_or_zero(last_end)))
end

local function expire_kept_indexes()
  for name in pairs(index_changes) do
    if string.sub(name, 1, 5) == 'kept:' then
      expire_kept_index(PREFIX .. 'index:' .. name)
    end
  end
end

-- Removes entries of the set `state` with their jobs. Returns the number of jobs, and whether it left entries for
-- another call because of SEARCH_BYTES.
local function remove_ended(K, state, ids)
  local ended, unlisted, handled, read_bytes = {}, 0, 0, 0
  while handled < #ids and read_bytes < SEARCH_BYTES do
    handled = handled + 1
    local id = ids[handled]
    local job = read_indexed(id)
    if job and job.state ~= state then
      -- The job is in another state, so only this wrong entry is removed, never the job.
      count('dropped')
    elseif job and state == 'completed' and int_or_zero(job.keep_until) > NOW then
      read_bytes = read_bytes + drop_details_before_unlisting(K, id)
      unlist_job(id, job)
      index_kept_job(id, job, text(int_or_zero(job.keep_until)))
      for _, suffix in ipairs(job_key_suffixes()) do
        redis.call('PEXPIREAT', record_key(id) .. suffix, text(int_or_zero(job.keep_until)))
      end
      unlisted = unlisted + 1
    else
      ended[#ended + 1] = id
      unlist_job(id, job)
      leave_group(id, job and job.fp)
      if state == 'dead' then
        erase_messages(id, job and job.fp)
      end
    end
  end
  if #ids > 0 then
    redis.call('ZREM', K[state], unpack(ids, 1, handled))
    delete_job_keys(ended)
  end
  return #ended + unlisted, handled < #ids
end
