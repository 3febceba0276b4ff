-- bulk_drop: deletes the progress of a bulk operation in a queue
--
-- KEYS[1] guard    none never exists, see queue.lua
-- KEYS[2] progress hash progress in this queue, see bulk_progress.lua
-- KEYS[3] chosen   list id and revision of the remaining jobs
-- KEYS[4] seen     set  running jobs already read
-- KEYS[5] watched  zset watched jobs
-- returns number of deleted keys
-- flags allow-oom
local function bulk_drop(K, A)
  return redis.call('UNLINK', K.progress, K.chosen, K.seen, K.watched)
end
