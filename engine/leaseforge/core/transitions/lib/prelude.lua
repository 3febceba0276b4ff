-- The loader puts this file in front of every script.
--
-- NOW is the Redis time in ms, NOW_US in us. It is read once, so that a script uses the same time everywhere.
local NOW, NOW_US
do
  local t = redis.call('TIME')
  NOW_US = t[1] * 1000000 + t[2]
  NOW = math.floor(NOW_US / 1000)
end

-- Formats a whole number. Lua's own conversion would write a large one, such as a time, in scientific notation.
-- Most counts are 1, and `format` is slow.
local function text(n)
  return n == 1 and '1' or string.format('%d', n)
end

local NOW_TEXT = text(NOW)

-- Reads the stored time of a past event. Returns nil if it is missing or lies in the future: then the clock was set
-- back, and work would stop for as long as the error was. The end of a wait may lie up to `longest_wait_ms` ahead.
local function stored_time(value, longest_wait_ms)
  local time = tonumber(value or '')
  return time and time <= NOW + (longest_wait_ms or 0) and time or nil
end

-- The start of the names of all keys in this slot: the first key without its last word, `guard`.
local PREFIX = string.sub(KEYS[1], 1, -6)
