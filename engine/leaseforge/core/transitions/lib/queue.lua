-- The parts that all scripts of a queue use. state.lua changes the state of a job.
--
-- KEYS[1] of these scripts is `guard`, a key that never exists. While Redis Cluster moves the slot to another server, a
-- missing key makes the old server answer TRYAGAIN. Without it a script could see half of the queue's keys.
-- uses records, settings, notify, journal, counters, history, state, quarantine

-- Raises if one of the queue's sets has the wrong type. Called before the first write, because Redis does not undo
-- writes.
local SETS = { 'ready', 'running', 'scheduled', 'retrying', 'completed', 'cancelled', 'dead', 'deleted' }
local sets_checked = false

local function check_sets(K)
  if sets_checked then
    return
  end
  for i = 1, #SETS do
    if K[SETS[i]] then
      redis.call('ZCARD', K[SETS[i]])
    end
  end
  sets_checked = true
end
