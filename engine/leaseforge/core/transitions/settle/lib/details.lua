-- Drops the details of a job that only people read: earlier attempts, log lines and tracebacks.
--
-- Programs read parts of the history too, so those parts stay. What stays has the usual form, and every
-- release reads it.
-- uses records, settings, counters, memory

local TRACEBACK_NOTE = '(traceback dropped: Redis was short of memory)\n'
-- This many of the newest dead jobs of an error group keep their traceback.
local EXAMPLES = 10

local function starts_with(value, start)
  return type(value) == 'string' and string.sub(value, 1, #start) == start
end

local function has_traceback(attempt)
  return type(attempt.t) == 'string' and attempt.t ~= ''
end

-- Returns whether the code of an attempt may still run (see stopping.py), or whether the attempt ended a part.
local function must_stay(attempt)
  return attempt.a or attempt.o == 'lost' or attempt.o == 'restarted' or attempt.o == 'continued'
end

-- The last attempt and the last failure stay whole, because they have the job's error. The first attempt stays for its
-- start time, which Django reports. It and the attempts of `must_stay` lose an error that has a traceback.
local function without_earlier_attempts(entries)
  local kept, has_failure = {}, false
  for at = #entries, 1, -1 do
    local attempt = unpack_table(entries[at]) or {}
    local is_failure = attempt.o == 'failed' or attempt.o == 'timeout' or attempt.o == 'crashed'
    if at == #entries or (is_failure and not has_failure) then
      table.insert(kept, 1, entries[at])
    elseif at == 1 or must_stay(attempt) then
      if has_traceback(attempt) then
        attempt.k, attempt.m, attempt.t = '', '', ''
      end
      table.insert(kept, 1, attempt.t == '' and cmsgpack.pack(attempt) or entries[at])
    end
    has_failure = has_failure or is_failure
  end
  return kept
end

-- Returns the last line that names the exception, without its message. Celery and Django find the class there.
local function class_line(attempt)
  local found, kind = '', tostring(attempt.k)
  for path in string.gmatch('\n' .. attempt.t .. '\n', '\n([%w_.\128-\255]+)%f[:\n]') do
    if path == kind or string.sub(path, -#kind - 1) == '.' .. kind then
      found = path .. '\n'
    end
  end
  return found
end

local function without_tracebacks(entries)
  local kept = {}
  for at, entry in ipairs(entries) do
    local attempt = unpack_table(entry) or {}
    if has_traceback(attempt) and not starts_with(attempt.t, TRACEBACK_NOTE) then
      attempt.t = TRACEBACK_NOTE .. class_line(attempt)
      entry = cmsgpack.pack(attempt)
    end
    kept[at] = entry
  end
  return kept
end

-- The notes of `refuse_follow_up` stay. They have the number 0.
local function without_task_lines(entries)
  local kept = {}
  for _, entry in ipairs(entries) do
    if (unpack_table(entry) or {})[1] == 0 then
      kept[#kept + 1] = entry
    end
  end
  return kept
end

-- The kinds of details. `shrink` returns what stays of the list with this `suffix`.
local EARLIER_ATTEMPTS = { suffix = ':history', shrink = without_earlier_attempts }
local LOG_LINES = { suffix = ':log', shrink = without_task_lines }
local TRACEBACKS = { suffix = ':history', shrink = without_tracebacks }

local function total_bytes(entries)
  local bytes = 0
  for _, entry in ipairs(entries) do
    bytes = bytes + #entry
  end
  return bytes
end

local function read_entries(id, suffix)
  return ignore_damage(redis.pcall('LRANGE', record_key(id) .. suffix, 0, -1))
end

-- Returns the size of a job's history and log. That is much faster than `measure_details`, which decodes them.
local function stored_details_bytes(id)
  return total_bytes(read_entries(id, ':history')) + total_bytes(read_entries(id, ':log'))
end

-- Returns the bytes of one kind of details of a job that is not running, and the entries that would stay without them.
local function measure_details(id, kind)
  local entries = read_entries(id, kind.suffix)
  local kept = kind.shrink(entries)
  return math.max(0, total_bytes(entries) - total_bytes(kept)), kept
end

-- Counts `details_dropped` or `trimmed_early` in the statistics, and in `meta` for take_dropped.lua.
local function count_dropped(name, n)
  count(name, n)
  local unreported = text(int_or_zero(read_meta()[name]) + n)
  read_meta()[name] = unreported
  ignore_damage(redis.pcall('HSET', PREFIX .. 'meta', name, unreported))
end

-- Marks the job, so that its page can explain the gap.
local function note_dropped_details(id)
  if read_record(id) then
    redis.call('HSET', record_key(id), 'details_dropped', '1')
  end
  count_dropped('details_dropped', 1)
end

-- Replaces a list with the entries from `measure_details`.
local function keep_only(id, kind, kept)
  local key = record_key(id) .. kind.suffix
  redis.call('UNLINK', key)
  if kept[1] then
    redis.call('RPUSH', key, unpack(kept))
  end
  note_dropped_details(id)
end

local function drop_details(id, kind)
  local bytes, kept = measure_details(id, kind)
  if bytes > 0 then
    keep_only(id, kind, kept)
  end
end

-- Returns the newest dead jobs of an error group, oldest first.
local function newest_of_group(group, number)
  return ignore_damage(redis.pcall('ZRANGE', PREFIX .. 'index:error:' .. group, -number, -1))
end

local function is_example(id, group)
  for _, example in ipairs(group and newest_of_group(group, EXAMPLES) or {}) do
    if example == id then
      return true
    end
  end
  return false
end

-- Call it after an attempt has failed. A job that has died keeps its traceback in place of the oldest example.
local function drop_failure_details(job)
  drop_details(job.id, EARLIER_ATTEMPTS)
  if job.state ~= 'dead' or not is_example(job.id, job.fp) then
    return drop_details(job.id, TRACEBACKS)
  end
  local newest = newest_of_group(job.fp, EXAMPLES + 1)
  if #newest > EXAMPLES then
    drop_details(newest[1], TRACEBACKS)
  end
end
