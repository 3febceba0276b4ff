-- stage_children: stores one page of the children of a wait that a running job is about to open
--
-- No child starts yet. The suspension starts all pages, so a crash before it starts none. Safe to repeat.
-- The map needs room for the records of all its children, and of those that other maps of the queue are starting.
-- The newest open maps of the queue also reserve room for their results. The map of a child job ignores these
-- reservations, because one of those maps may be waiting for the child.
--
-- keys guard, meta, counts, completed
-- ARGV[1] id     text  the job
-- ARGV[2] token  text  the token it was claimed with
-- ARGV[3] number int   of the page, from 1; 0 only checks for room
-- ARGV[4] pages  int   number of all pages
-- ARGV[5] page   bytes msgpack map: see `open_page` in steps/lib/suspension.lua, and the ids that it has `created`
-- ARGV[6] jobs   bytes the packed jobs to create
-- returns ok, fenced, full (Redis has no room, and the earlier pages are removed), conflict (the same, but other maps
--   will free their room)
-- flags allow-oom
-- uses queue, room

-- About the memory of the children of one page, without their payloads.
local PAGE_BYTES = 120000
-- An open map reserves this much for the results of its children.
local RESULT_BYTES = 8388608
-- The reservation expires, because a map can stay open for days, or wait for another map.
local RESULT_ROOM_MS = 300000
local MAX_COUNTED_MAPS = 1000
-- A map can wait for its retry, so callers get this long to read a large result before it makes room.
local MIN_AGE_MS = 60000
-- The room of a map is free this long after its end, at the latest.
local FREED_AFTER_MS = 600000
local STALLED_AFTER_MS = 3600000

local function count_unstarted_pages()
  local pages, entries = 0, redis.call('ZRANGE', PREFIX .. 'index:paging', 0, MAX_COUNTED_MAPS - 1, 'REV', 'WITHSCORES')
  for i = 2, #entries, 2 do
    pages = pages + tonumber(entries[i])
  end
  return pages
end

-- Returns the other jobs that hold room for results, the oldest first, and forgets the rest.
local function list_open_maps(own_id)
  local key, open = PREFIX .. 'index:maps', {}
  redis.call('ZREMRANGEBYSCORE', key, '-inf', text(NOW - RESULT_ROOM_MS))
  for _, id in ipairs(redis.call('ZRANGE', key, 0, MAX_COUNTED_MAPS - 1)) do
    local state, children = unpack(read_record(id, 'children') or {})
    if id ~= own_id and (state == 'running' or (state == 'scheduled' and children)) then
      open[#open + 1] = id
    else
      redis.call('ZREM', key, id)
    end
  end
  return open
end

local function note_map(K, id)
  redis.call('HSET', K.meta, 'last_map', id .. ' ' .. NOW_TEXT)
end

local MAX_ANCESTORS = 20

-- Returns whether the job `id` may wait for `job`, also through other children.
local function may_wait_for(id, job)
  local parent = job.reply_as and job.parent
  for _ = 1, MAX_ANCESTORS do
    if not parent then
      return false
    elseif id == parent or id == job.root then
      return true
    end
    local state, reply_as, grandparent = unpack(read_record(parent, 'reply_as', 'parent') or {})
    if not state then
      break
    end
    parent = reply_as and grandparent
  end
  -- A script cannot read an ancestor in another queue. So any job of the family may be waiting for that ancestor,
  -- except the ancestor's own children.
  local _, root, other_parent = unpack(read_record(id, 'root', 'parent') or {})
  return root == job.root and other_parent ~= parent
end

-- Returns whether no child of the map has ended for a long time.
local function is_stalled(K, id, counts)
  local progress = id .. ' ' .. counts
  local seen, since = string.match(read_meta().map_progress or '', '^(.+) (%d+)$')
  if seen ~= progress then
    redis.call('HSET', K.meta, 'map_progress', progress .. ' ' .. NOW_TEXT)
    return false
  end
  return NOW - tonumber(since) >= STALLED_AFTER_MS
end

-- Returns whether the last map that got room is open, or has ended only lately. A map that waits for `job` frees nothing.
local function will_free_room(K, job)
  local id, seen_at = string.match(read_meta().last_map or '', '^(%S+) (%d+)$')
  if id and may_wait_for(id, job) then
    return false
  end
  local last = id and redis.pcall('HMGET', record_key(id), 'state', 'children') or {}
  if last[1] == 'scheduled' and last[2] then
    note_map(K, id)
    -- Children of two workflows can wait for each other across queues, and no script sees that cycle.
    return not (job.reply_as and is_stalled(K, id, last[2]))
  end
  return id and NOW - tonumber(seen_at) < FREED_AFTER_MS
end

local function stage_children(K, A)
  local job = load_claimed_job(A.id, A.token)
  if not job then
    return 'fenced'
  end
  prepare_steps(job)
  note_in_queue('large_values')
  local open = tonumber(A.number) <= 1 and not job.reply_as and list_open_maps(job.id) or {}
  local reserved = (count_unstarted_pages() + tonumber(A.pages)) * PAGE_BYTES + #open * RESULT_BYTES
  remove_large_jobs(K, MIN_AGE_MS, NO_LARGE_MAP_ABOVE, reserved)
  if memory_above(NO_LARGE_MAP_ABOVE, reserved) then
    remove_staged_pages(job.id)
    if open[1] then
      note_map(K, open[#open])
    end
    return will_free_room(K, job) and 'conflict' or 'full'
  elseif A.number == '0' then
    return 'ok'
  end
  if A.number == '1' then
    redis.call('ZADD', PREFIX .. 'index:maps', NOW_TEXT, job.id)
    redis.call('PEXPIRE', PREFIX .. 'index:maps', text(RESULT_ROOM_MS))
  end
  if A.number == A.pages then
    note_map(K, job.id)
  end
  redis.call('HSET', steps_key(job.id), 'staged' .. A.number, A.page, 'staged_jobs' .. A.number, A.jobs)
  redis.call('HSET', record_key(job.id), 'steps', job.steps or '0', 'holds', '1', 'large', '1')
  return 'ok'
end
