-- Turns and limits by key: see docs/fairness.md.
--
-- Turns change only the sequence with which a job enters `ready`. A job whose key has no free slot is held: it waits in
-- `scheduled`, and `held:<key>` keeps its place. A damaged key never stops a transition.
-- Holding and returning a job keep its `rev`, so that a bulk operation does not skip it as changed.
-- uses records, index

local HOLD_MS = 3600000

-- priority -> place of the turn that workers are claiming
local current_turns

-- Returns the place in `ready` for a job that arrives with the sequence `seq`: the next turn that its key has not used,
-- and never above `seq`. For a day after the last job with a key, all jobs without one count as one key.
local function take_turn(K, meta, id, seq, priority, key)
  if key and meta.keyed_at ~= NOW_TEXT then
    meta.keyed_at, meta.turns_from = NOW_TEXT, meta.turns_from or text(seq - 1)
    redis.call('HSET', K.meta, 'keyed_at', NOW_TEXT, 'turns_from', meta.turns_from)
  elseif meta.turns_from and NOW - int_or_zero(meta.keyed_at) > 86400000 then
    meta.turns_from = nil
    redis.call('HDEL', K.meta, 'keyed_at', 'turns_from')
  end
  if not meta.turns_from then
    return seq
  end
  local turns, score = PREFIX .. 'turns', ready_score(priority)
  current_turns = current_turns or {}
  if not current_turns[score] then
    local first = redis.call('ZRANGE', K.ready, score, score, 'BYSCORE', 'LIMIT', 0, 1)[1]
    -- The turn never goes back when a job returns to its old place. A new flood would then pass all other keys.
    current_turns[score] = math.max(first and int_or_zero(string.sub(first, 1, 16)) or seq - 1,
      int_or_zero(redis.pcall('ZSCORE', turns, score)))
    ignore_damage(redis.pcall('ZREMRANGEBYRANK', turns, 0, -10001))
    ignore_damage(redis.pcall('ZADD', turns, text(current_turns[score]), score))
    redis.call('PEXPIRE', turns, 86400000)
  end
  local name = score .. ':' .. (key or '')
  local last = math.max(int_or_zero(redis.pcall('ZSCORE', turns, name)), key and 0 or int_or_zero(meta.turns_from))
  local place = math.min(seq, math.max(current_turns[score], last) + 1)
  ignore_damage(redis.pcall('ZADD', turns, text(place), name))
  if place < seq then
    redis.call('HSET', record_key(id), 'arrival', text(seq))
  end
  return place
end

-- The queue's limit replaces the job's, except a limit of 1: tasks rely on it as a lock. Returns nil without a limit.
local function key_limit_of(meta, own_limit)
  local limit = int_or_zero(own_limit ~= '1' and meta.key_limit or own_limit)
  return limit > 0 and limit or nil
end

-- Updates the numbers of held jobs of a key and of its queue. Call it after changing `held:<key>`.
local function count_held(key)
  local size = int_or_zero(redis.pcall('ZCARD', PREFIX .. 'held:' .. key))
  local change = size - int_or_zero(redis.pcall('ZSCORE', PREFIX .. 'held_keys', key))
  if size > 0 then
    ignore_damage(redis.pcall('ZADD', PREFIX .. 'held_keys', text(size), key))
  else
    ignore_damage(redis.pcall('ZREM', PREFIX .. 'held_keys', key))
  end
  ignore_damage(redis.pcall('HINCRBY', PREFIX .. 'meta', 'held', text(change)))
  if size == 0 and redis.call('EXISTS', PREFIX .. 'held_keys') == 0 then
    ignore_damage(redis.pcall('HDEL', PREFIX .. 'meta', 'held'))
    redis.call('DEL', PREFIX .. 'freed_keys')
  end
end

-- Frees the job's slot or its entry in `held:<key>`, and returns whether it was held. Call it for a ready job too: held
-- jobs may wait for the slot that it was to take.
local function leave_key(id)
  local key, waits, seq = unpack(redis.call('HMGET', record_key(id), 'key', 'waits', 'seq'))
  if not key then
    return false
  end
  if waits == 'key' then
    ignore_damage(redis.pcall('ZREM', PREFIX .. 'held:' .. key, ready_member(seq, id)))
    count_held(key)
    return true
  end
  ignore_damage(redis.pcall('SREM', PREFIX .. 'slots:' .. key, id))
  if redis.call('EXISTS', PREFIX .. 'held:' .. key) == 1 then
    ignore_damage(redis.pcall('ZADD', PREFIX .. 'freed_keys', 'NX', NOW_TEXT, key))
  end
  return false
end

-- Gives a job a slot of its key, or returns false. `used` caches the used slots by key during one claim. A job without
-- a limit takes a slot too, because an operator may set a limit while it runs.
local function take_slot(K, used, id, key, limit)
  local slots = PREFIX .. 'slots:' .. key
  if not used[key] then
    used[key] = int_or_zero(redis.pcall('SCARD', slots))
    -- A job whose record was destroyed could not free its slot.
    for _, holder in ipairs(limit and used[key] > 0 and redis.call('SRANDMEMBER', slots, 2) or {}) do
      if not redis.call('ZSCORE', K.running, holder) then
        used[key] = used[key] - redis.call('SREM', slots, holder)
      end
    end
  end
  if limit and used[key] >= limit then
    return false
  end
  used[key] = used[key] + 1
  ignore_damage(redis.pcall('SADD', slots, id))
  return true
end

-- ready -> scheduled. The caller removes `entry` from `ready` and calls `count_held`. The job is due in an hour, so
-- that it runs even if the keys above are damaged.
local function hold_job(K, entry, key, job_type)
  local id = entry_id(entry)
  redis.call('ZADD', K.scheduled, text(NOW + HOLD_MS), id)
  ignore_damage(redis.pcall('ZADD', PREFIX .. 'held:' .. key, redis.call('ZSCORE', K.ready, entry), entry))
  redis.call('HSET', record_key(id), 'state', 'scheduled', 'waits', 'key')
  count_state(job_type, 'ready', 'scheduled')
end

-- scheduled -> ready. Returns held jobs to their old places, one for each free slot of the keys in `freed_keys`. It
-- looks at 500 jobs at most; the next claim or sweep continues.
local function return_held_jobs(K, meta)
  local freed_keys, budget = PREFIX .. 'freed_keys', 500
  while budget > 0 do
    local key = ignore_damage(redis.pcall('ZPOPMIN', freed_keys))[1]
    if not key then
      return
    end
    local held, used = PREFIX .. 'held:' .. key, int_or_zero(redis.pcall('SCARD', PREFIX .. 'slots:' .. key))
    while budget > 0 do
      budget = budget - 1
      local entry = ignore_damage(redis.pcall('ZRANGE', held, 0, 0))[1]
      if not entry then
        break
      end
      local id = entry_id(entry)
      local state, waits, seq, own_limit, priority, job_type =
        unpack(read_record(id, 'waits', 'seq', 'key_limit', 'priority', 'type') or {})
      if state == 'scheduled' and waits == 'key' and ready_member(seq, id) == entry then
        if used >= (key_limit_of(meta, own_limit) or math.huge) then
          break
        end
        used = used + 1
        redis.call('ZREM', K.scheduled, id)
        redis.call('ZADD', K.ready, ready_score(priority), entry)
        redis.call('HSET', record_key(id), 'state', 'ready', 'ready_at', NOW_TEXT)
        redis.call('HDEL', record_key(id), 'waits')
        count_state(job_type, 'scheduled', 'ready')
      end
      redis.call('ZREM', held, entry)
    end
    if budget == 0 then
      redis.call('ZADD', freed_keys, NOW_TEXT, key)
    end
    count_held(key)
  end
end
