-- audit_trim: trail -> shorter trail
--
-- Deletes up to 200 of the oldest entries. Stores the last deleted one as the anchor of the chain.
--
-- keys guard, entries, head, open
-- ARGV[1] sequence  int   the last entry to delete
-- ARGV[2] mac       text  its mac
-- ARGV[3] seal      text  signature of both
-- returns answer (ok, conflict)
-- flags allow-oom
local function audit_trim(K, A)
  local last = redis.call('XRANGE', K.entries, A[1] .. '-0', A[1] .. '-0')[1]
  if not last or #redis.call('XRANGE', K.entries, '-', A[1] .. '-0', 'COUNT', 201) > 200 then
    return 'conflict'
  end
  for _, entry in ipairs(redis.call('XRANGE', K.entries, '-', A[1] .. '-0')) do
    for i = 1, #entry[2], 2 do
      if entry[2][i] == 'action' and redis.call('HGET', K.open, entry[2][i + 1]) == string.match(entry[1], '^%d+') then
        redis.call('HDEL', K.open, entry[2][i + 1])
      end
    end
  end
  redis.call('XTRIM', K.entries, 'MINID', text(tonumber(A[1]) + 1) .. '-0')
  redis.call('HSET', K.head, 'anchor_sequence', A[1], 'anchor_mac', A[2], 'anchor_seal', A[3])
  return 'ok'
end
