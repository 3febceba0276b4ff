-- Ordered keys: the unfinished ordered jobs of a key form a line, and only the first may start.
-- Only keeping the key's slot would let delays and priorities reorder jobs.
--
-- The field `order` is a job's number in the line: the time of its enqueue in us, so that it stays valid after a move or
-- a restore from the journal. A stored line can have ended jobs, so a claim repairs it.
-- uses records, settings

-- No key has a line break, so these names differ from those of slots.
local function line_key(key)
  return PREFIX .. 'slots:' .. key .. '\norder'
end

-- The keys whose first job holds others back, each with the time since when. Only incidents read it.
local function blocked_lines_key()
  return PREFIX .. 'slots:\nblocked'
end

local function unmark_blocked(key)
  ignore_damage(redis.pcall('ZREM', blocked_lines_key(), key))
end

-- Adds a job to the line and returns its number. With the number 0 it goes to the end.
local function join_line(id, key, order)
  note_in_queue('ordered')
  if int_or_zero(order) == 0 then
    local last = ignore_damage(redis.pcall('ZRANGE', line_key(key), -1, -1, 'WITHSCORES'))[2]
    order = text(math.max(NOW_US, math.abs(int_or_zero(last)) + 1))
  end
  ignore_damage(redis.pcall('ZADD', line_key(key), 'NX', text(int_or_zero(order)), id))
  return order
end

-- Returns the id at the front of the line or nil. That job may have ended.
local function peek_line(key)
  return ignore_damage(redis.pcall('ZRANGE', line_key(key), 0, 0))[1]
end

-- Returns whether a job is at the front of its line, or will be when it joins with the number `order`.
local function is_ahead_of_line(id, key, order)
  local first, first_order = unpack(ignore_damage(redis.pcall('ZRANGE', line_key(key), 0, 0, 'WITHSCORES')))
  return not first or first == id or int_or_zero(order) < tonumber(first_order)
end

local function leave_line(id, key)
  if peek_line(key) == id then
    unmark_blocked(key)
  end
  ignore_damage(redis.pcall('ZREM', line_key(key), id))
end

local MAX_ENDED_IN_LINE = 100

-- Returns the first job of the line or nil. It removes ended jobs from the front, and returns false at its limit.
local function first_in_line(key)
  for _ = 1, MAX_ENDED_IN_LINE do
    local id = peek_line(key)
    -- A job whose record was destroyed may run until its lease ends, and cannot free its slot.
    if not id or is_live(id) or redis.call('ZSCORE', PREFIX .. 'running', id) then
      return id
    end
    ignore_damage(redis.pcall('SREM', PREFIX .. 'slots:' .. key, id))
    leave_line(id, key)
  end
  return false
end

-- Returns whether an ordered job may start. `firsts` caches the first job of each key during one claim.
local function is_first_in_line(firsts, id, key, order)
  join_line(id, key, order)
  if firsts[key] == nil then
    firsts[key] = first_in_line(key)
  end
  -- A damaged line has no first job. The key's limit of 1 still applies.
  return firsts[key] == id or firsts[key] == nil
end

-- Negates the score of a job that starts, so that it stays first if an operator retries an older one.
local function pin_to_front(id, key, order)
  if ignore_damage(redis.pcall('ZADD', line_key(key), 'CH', text(-int_or_zero(order)), id)) == 1 then
    -- Its wait for a worker does not count as blocking.
    ignore_damage(redis.pcall('ZADD', blocked_lines_key(), 'XX', NOW_TEXT, key))
  end
end

-- Ordered jobs have the score +inf in `held:<key>`, so that they do not block the key's unordered jobs. This gives the
-- first one its usual score, if it is held. Returns the same as `first_in_line`.
local function advance_line(key)
  local first = first_in_line(key)
  if first then
    local _, seq, priority = unpack(read_record(first, 'seq', 'priority') or {})
    ignore_damage(redis.pcall('ZADD', PREFIX .. 'held:' .. key, 'XX', ready_score(priority), ready_member(seq, first)))
    ignore_damage(redis.pcall('ZADD', blocked_lines_key(), 'NX', NOW_TEXT, key))
  end
  return first
end
