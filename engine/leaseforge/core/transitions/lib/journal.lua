-- Tells the writer of the journal which jobs changed.
-- uses settings
-- flush 7 after changed, count_member: if changes[1] and read_meta().journal then flush_changes() end

-- The journal's stream `changes` names the jobs that a script changed, so that they are copied to Postgres. A script
-- calls `changed` for a job that it accepts, ends, deletes or runs again, and for one that failed, lost its lease or got
-- another due time. Other changes need no copy: a restored job starts in `ready`.
local changes = {}

local function changed(id)
  changes[#changes + 1] = id
end

-- Undoes `changed`, if its last call named this job.
local function forget_change(id)
  if changes[#changes] == id then
    changes[#changes] = nil
  end
end

-- Returns whether the journal is on, what happens when the stream is full (refuse or accept), and its maximum length.
local function journal_setting()
  local setting = read_meta().journal
  if not setting then
    return false
  end
  local when_full, limit = string.match(setting, '^(%a+):(%d+)$')
  return when_full ~= nil, when_full, tonumber(limit)
end

-- Writes the changed jobs to the stream if the journal is on. The loader calls it at the end of each script that changes
-- jobs. A full stream loses its oldest entries, never new ones. With `refuse` it may grow to twice its maximum length,
-- because running jobs still end.
local function flush_changes()
  local is_on, when_full, limit = journal_setting()
  if not is_on then
    return
  end
  local key = PREFIX .. 'changes'
  ignore_damage(redis.pcall('XADD', key, '*', 'ids', table.concat(changes, ' ')))
  if when_full == 'refuse' then
    limit = 2 * limit
  end
  local length = ignore_damage(redis.pcall('XLEN', key))
  if type(length) == 'number' and length > limit and redis.call('XTRIM', key, 'MAXLEN', '~', text(limit)) > 0 then
    redis.call('HSET', PREFIX .. 'meta', 'unjournaled_at', NOW_TEXT)
  end
end
