-- read_notifications: reads which incidents opened or closed, oldest first
--
-- KEYS[1] outbox stream notifications
-- ARGV[1] after text id of the last notification that the caller has
-- ARGV[2] limit int  maximum number of notifications
-- returns per notification: id, fields
-- flags no-writes
local function read_notifications(K, A)
  return redis.call('XRANGE', K.outbox, '(' .. A[1], '+', 'COUNT', A[2])
end
