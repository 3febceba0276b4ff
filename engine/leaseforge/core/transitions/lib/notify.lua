-- Notifies other processes of changes: the writer of the journal, and idle workers.
-- uses records

-- The journal's stream `changes` names the jobs that a script changed, so that they are copied to Postgres. A script
-- calls `changed` for a job that it accepts, ends, deletes or runs again, and for one that failed, lost its lease or got
-- another due time. Other changes need no copy: a restored job starts in `ready`.
local changes = {}

local function changed(id)
  changes[#changes + 1] = id
end

-- Wakes one idle worker: idle workers block on this list. It never holds more than one token. A wrong type is ignored
-- here; the waiting workers report it.
local function wake(K)
  if ignore_damage(redis.pcall('LLEN', K.wake)) == 0 then
    redis.call('RPUSH', K.wake, '1')
  end
end
