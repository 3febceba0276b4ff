-- purge_dead: dead -> deleted
--
-- Deletes up to `limit` jobs that died before `before_ms`, oldest first. A job that was retried and died again later
-- stays.
--
-- keys guard, counts, dead, deleted
-- ARGV[1] before_ms int Redis time
-- ARGV[2] limit     int maximum number of jobs, 1 to 200
-- ARGV[3] action_id text id of the operator's action, stored as last_op
-- ARGV[4] user      text the user who deletes, or empty
-- ARGV[5] erase     int  1: keep nothing
-- returns number of jobs deleted, number of entries removed, number of jobs restorable
-- flags allow-oom
-- uses queue, deletion
local function purge_dead(K, A)
  check_sets(K)
  local entries = redis.call('ZRANGE', K.dead, '-inf', '(' .. A[1], 'BYSCORE', 'LIMIT', 0, tonumber(A[2]))
  local ids, restorable = {}, 0
  for _, id in ipairs(entries) do
    local values = read_record(id, 'fp', 'holds')
    if values and values[1] ~= 'dead' then
      -- The job is in another state, so only this wrong entry is removed, never the job.
      count('dropped')
    else
      if values then
        leave_group(id, values[2])
        if values[3] then
          release_holds(id, 'dead', 'deleted')
        end
      end
      ids[#ids + 1] = id
      changed(id)
    end
  end
  if #entries > 0 then
    redis.call('ZREM', K.dead, unpack(entries))
    restorable = discard(K, ids, A[3], A[4], A[5])
  end
  if #ids > 0 then
    count('purged', #ids)
  end
  return { #ids, #entries, restorable }
end
