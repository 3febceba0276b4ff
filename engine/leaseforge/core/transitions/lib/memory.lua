-- Reads how full this server is. In a cluster, that is the node of the queue.
-- uses records, settings

-- Shares of `maxmemory`. Above the first two, lib/room.lua drops details and then completed jobs. Above the last,
-- running jobs store no new details.
local DROP_DETAILS_ABOVE = 0.7
local DROP_COMPLETED_ABOVE = 0.95
local STORE_NO_DETAILS_ABOVE = 0.98

-- Large workflows leave the rest of the memory to other jobs. A map has cost nothing yet, so it yields first. The result
-- of a child has been accepted once, so its copy in the parent yields last. So does the parent's own result.
local NO_LARGE_MAP_ABOVE = 0.6
local NO_LARGE_VALUE_ABOVE = 0.7
local NO_LARGE_REPLY_ABOVE = 0.8

-- model/limits.py has the same number.
local LARGE_VALUE_BYTES = 262144
-- Beyond this total, each further value of a job counts as large.
local LARGE_TOTAL_BYTES = 4194304

local RECHECK_MS = 100

local memory

-- Returns `used` and `limit` in bytes, as they were at the script's first call. Some hosted servers refuse INFO or hide
-- the limit. They count as having none: 0.
local function read_memory()
  if not memory then
    local info = redis.pcall('INFO', 'memory')
    local function read(field)
      local _, last = string.find(type(info) == 'string' and info or '', '\n' .. field .. ':', 1, true)
      return int_or_zero(last and string.match(info, '^%d+', last + 1))
    end
    -- The same as `used_memory` in server_report.py: Redis does not count some buffers against its limit.
    memory = { limit = read('maxmemory'), used = read('used_memory') - read('mem_not_counted_for_evict') }
  end
  return memory
end

-- Returns by how many bytes the server exceeds a share of its limit, or nil. `extra_bytes` count as used.
local function memory_above(share, extra_bytes)
  local excess = read_memory().used + (extra_bytes or 0) - share * memory.limit
  return memory.limit > 0 and excess > 0 and excess or nil
end

-- Well below the shares at which large maps wait and other data goes.
local KEEP_RESULTS_BELOW = 0.5
-- A server that reports no limit may still have a small one, and no other rule would free its memory.
local KEEP_RESULTS_BELOW_BYTES = 134217728

-- Returns whether a queue may keep results beyond its count. False if the server refuses INFO.
local function has_room_for_results()
  local used, limit = read_memory().used, read_memory().limit
  return used > 0 and used < (limit > 0 and KEEP_RESULTS_BELOW * limit or KEEP_RESULTS_BELOW_BYTES)
end

local function is_large(step_bytes, value)
  return #value > LARGE_VALUE_BYTES or (value ~= '' and int_or_zero(step_bytes) + #value > LARGE_TOTAL_BYTES)
end

-- Returns whether a job may store a large value. The job is then marked, so that it goes first once it has completed.
local function admit_large_value(id, share)
  note_in_queue('large_values')
  if memory_above(share) then
    return false
  end
  redis.call('HSET', record_key(id), 'large', '1')
  return true
end

-- Returns whether running jobs must store no new details. INFO would make a failure a tenth more expensive, so the queue
-- remembers for RECHECK_MS that the server had plenty of room.
local function is_almost_full()
  if NOW - (stored_time(read_meta().room_seen_at) or 0) < RECHECK_MS then
    return false
  end
  if not memory_above(DROP_DETAILS_ABOVE) then
    read_meta().room_seen_at = NOW_TEXT
    ignore_damage(redis.pcall('HSET', PREFIX .. 'meta', 'room_seen_at', NOW_TEXT))
  end
  return memory_above(STORE_NO_DETAILS_ABOVE) ~= nil
end
