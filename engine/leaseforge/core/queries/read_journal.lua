-- read_journal: reads the state of a queue's journal
--
-- keys guard, meta, changes
-- returns setting or empty, last entry, last entry copied to Postgres, number of entries that were not copied, age of the oldest of them in ms
-- flags no-writes
-- uses queue
local function read_journal(K, A)
  local values = redis.call('HMGET', K.meta, 'journal', 'journaled')
  local copied = values[2] or ''
  local last = redis.call('XREVRANGE', K.changes, '+', '-', 'COUNT', 1)[1]
  local oldest = redis.call('XRANGE', K.changes, copied ~= '' and '(' .. copied or '-', '+', 'COUNT', 1)[1]
  local waiting = 0
  if oldest then
    waiting = redis.call('XLEN', K.changes) - #redis.call('XRANGE', K.changes, '-', copied ~= '' and copied or '-', 'COUNT', 1)
  end
  local age = oldest and math.max(0, NOW - int_or_zero(string.match(oldest[1], '^%d+'))) or 0
  return { values[1] or '', last and last[1] or '', copied, waiting, age }
end
