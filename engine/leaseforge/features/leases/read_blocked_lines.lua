-- read_blocked_lines: the ordered keys of a queue whose first job has held others back for long, the longest first
--
-- It looks at 200 keys, which is more than can be paused. A key that is paused or waits for its rate does not count. Nor
-- does a first job that only waits for a worker: that is a backlog.
--
-- keys guard
-- ARGV[1] blocked_by int time in ms since which a line has not advanced
-- returns per key: id of its first job, its held jobs, since when, 1 if the job runs its first attempt
-- flags no-writes
-- uses queue
local function is_blocking(meta, key, id)
  if meta['paused:' .. key] or not is_live(id) or redis.call('ZCARD', line_key(key)) < 2 then
    return false
  end
  local state, attempts, waits = unpack(read_record(id, 'attempts', 'waits'))
  return attempts or not (state == 'ready' or (waits == 'key' and wait_for_key_rate(meta, key) > 0))
end

local function read_blocked_lines(K, A)
  local rows = {}
  local found = redis.call('ZRANGE', blocked_lines_key(), '-inf', A[1], 'BYSCORE', 'LIMIT', 0, 200, 'WITHSCORES')
  for i = 1, #found, 2 do
    local key = found[i]
    local first, held = peek_line(key), redis.call('ZCARD', PREFIX .. 'held:' .. key)
    if first and held > 0 and is_blocking(read_meta(), key, first) then
      local state, attempts = unpack(read_record(first, 'attempts'))
      rows[#rows + 1] = { first, held, int_or_zero(found[i + 1]), state == 'running' and attempts == '1' }
    end
  end
  return rows
end
