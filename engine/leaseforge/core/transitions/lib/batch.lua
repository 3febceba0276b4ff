-- Counts the members of batches. A batch is named `<queue>/<id>` after its `then` job; that queue is its home.
--
-- Each queue counts its members in `batch:<name>`. Other queues report their counts to the home queue, which adds them
-- to its own. In a cluster, a script can write only one queue. Reports have a rising number, so they may be lost or
-- repeated. A producer reports a new member before it gives up its own count, so a batch cannot end early.
-- uses records, notify
-- flush 1 after count_member: if batch_changes then flush_batches() end

-- Longer than an idempotency key and a deleted job are kept.
local KEEP_BATCH_MS = 172800000

-- batch name -> count -> change. Stays nil in a script that meets no member.
local batch_changes

local function batch_key(name)
  return PREFIX .. 'batch:' .. name
end

-- Moves `n` members, or one, from one count to another: open, completed, dead, cancelled or removed. `from` is nil for
-- a new member, `to` for one that another queue counts now.
local function count_member(name, from, to, n)
  batch_changes = batch_changes or {}
  local change = batch_changes[name] or {}
  batch_changes[name] = change
  if from then
    change[from] = (change[from] or 0) - (n or 1)
  end
  if to then
    change[to] = (change[to] or 0) + (n or 1)
    change.has_new_member = change.has_new_member or not from
  end
end

local COUNTS = { 'open', 'completed', 'dead', 'cancelled', 'removed' }

local function set_due_time(id, state, due)
  if state == 'deleted' then
    redis.call('HSET', record_key(id), 'due', text(due))
  else
    ignore_damage(redis.pcall('ZADD', PREFIX .. 'scheduled', 'XX', text(due), id))
  end
end

-- Copies the counts to `then`, and makes it due if no member is open. Returns its deadline if it still waits.
local function update_then(id, counts, not_before)
  local job = read_record(id, 'members', 'waits', 'scheduled_at', 'rev', 'expires_ms')
  if not job or not job[2] then
    return nil
  end
  redis.call('HSET', record_key(id), 'members', table.concat(counts, ' '))
  if job[3] ~= 'batch' then
    return nil
  end
  local deadline = int_or_zero(job[4])
  if counts[1] > 0 or int_or_zero(not_before) > NOW then
    if not_before then
      set_due_time(id, job[1], counts[1] > 0 and deadline or math.min(deadline, int_or_zero(not_before)))
    end
    return deadline
  end
  redis.call('HDEL', record_key(id), 'waits')
  redis.call('HSET', record_key(id), 'scheduled_at', NOW_TEXT, 'rev', text(int_or_zero(job[5]) + 1))
  set_due_time(id, job[1], NOW)
  if job[6] then
    redis.call('HSET', record_key(id), 'expires_at', text(NOW + int_or_zero(job[6])))
  end
  changed(id)
  wake({ wake = PREFIX .. 'wake' })
  return nil
end

-- Writes the counts and ends the batches that have no open member. The loader calls it at the end of each script that
-- has counted a member. With a damaged key, a batch ends at its deadline.
local function flush_batches()
  for name, change in pairs(batch_changes) do
    local key, home, id = batch_key(name), string.match(name, '^(.-)/(.*)$')
    local stored = ignore_damage(redis.pcall('HMGET', key, 'rev', 'is_started', 'not_before', unpack(COUNTS)))
    if not stored.err and (stored[1] or change.has_new_member) then
      -- `rev` must rise even if Redis lost its last writes, so it is at least the time in us.
      local counts, fields = {}, { 'rev', text(math.max(int_or_zero(stored[1]) + 1, NOW_US)) }
      for i, field in ipairs(COUNTS) do
        counts[i] = math.max(0, int_or_zero(stored[3 + i]) + (change[field] or 0))
        fields[2 * i + 1], fields[2 * i + 2] = field, text(counts[i])
      end
      redis.call('HSET', key, unpack(fields))
      if home == string.match(PREFIX, '{(.-)}') then
        local deadline = stored[2] and update_then(id, counts, stored[3])
        redis.call('PEXPIRE', key, text(math.max(0, (deadline or NOW) - NOW) + KEEP_BATCH_MS))
      else
        ignore_damage(redis.pcall('ZADD', PREFIX .. 'reports', 'LT', NOW_TEXT, name))
      end
    end
  end
  batch_changes = nil
end

-- Returns the state of the `then` job of a batch if it still waits: scheduled or deleted.
local function waiting_state(name)
  local job = read_record(string.match(name, '/(.*)$'), 'waits')
  return job and job[2] == 'batch' and job[1] or nil
end
