-- delete_schedule: deletes a schedule and its runs, unless it has changed since the caller read it
--
-- Its jobs stay.
--
-- KEYS[1] guard     none never exists, see lib/queue.lua
-- KEYS[2] schedules zset name -> next due time, inf while paused
-- KEYS[3] schedule  hash definition and runs of the schedule
-- KEYS[4] runs      list ids of its last 50 runs, newest first
-- ARGV[1] name text the schedule
-- ARGV[2] rev  text the revision that the caller read
-- returns ok, also if it is gone already; or conflict
-- flags allow-oom
local function delete_schedule(K, A)
  local rev = redis.call('HGET', K.schedule, 'rev')
  if rev and rev ~= A[2] then
    return 'conflict'
  end
  redis.call('ZREM', K.schedules, A[1])
  redis.call('UNLINK', K.schedule, K.runs)
  return 'ok'
end
