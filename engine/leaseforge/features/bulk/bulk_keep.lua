-- bulk_keep: makes a draft an ordinary bulk operation
--
-- keys guard, operation
-- returns 1 if it was a draft
-- flags allow-oom
local function bulk_keep(K, A)
  return redis.call('HDEL', K.operation, 'draft')
end
