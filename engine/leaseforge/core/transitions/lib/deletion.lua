-- Deleted jobs stay in `deleted` for a day, so that restore.lua can bring them back.
local KEEP_DELETED_MS = 86400000

local memory_is_high

-- Returns whether this server uses more than 80 % of `maxmemory`. Deleting must then free memory at once.
local function is_memory_high()
  if memory_is_high == nil then
    -- Some hosted servers refuse INFO. They count as having no limit.
    local info = redis.pcall('INFO', 'memory')
    info = type(info) == 'string' and info or ''
    local limit = int_or_zero(string.match(info, '\nmaxmemory:(%d+)'))
    memory_is_high = limit > 0 and int_or_zero(string.match(info, '\nused_memory:(%d+)')) > 0.8 * limit
  end
  return memory_is_high
end

-- Moves jobs to `deleted`, or erases them. Returns how many can be restored. The caller removes them from their set and
-- their error group, and calls `release_holds`.
local function discard(K, ids, action_id, user, erase)
  if erase == '1' or is_memory_high() then
    delete_jobs(ids)
    return 0
  end
  local entries, unreadable = {}, {}
  for _, id in ipairs(ids) do
    local values = read_record(id, 'type', 'rev', 'keep_until')
    if values then
      local key, was = record_key(id), values[1]
      if values[4] then
        persist_job(id)
        redis.call('HSET', key, 'keep_until', values[4])
      end
      if was == 'running' then
        -- It has no lease, so it can only return as a ready job.
        was = 'ready'
        redis.call('HDEL', key, 'token', 'cancel_requested')
      end
      redis.call('HSET', key, 'state', 'deleted', 'was', was, 'deleted_at', NOW_TEXT, 'deleted_by', user,
        'last_op', action_id, 'rev', plus_one(values[3]))
      count_state(values[2], values[1], 'deleted')
      entries[#entries + 1] = NOW_TEXT
      entries[#entries + 1] = id
    else
      unreadable[#unreadable + 1] = id
    end
  end
  if #entries > 0 then
    redis.call('ZADD', K.deleted, unpack(entries))
  end
  delete_jobs(unreadable)
  return #entries / 2
end
