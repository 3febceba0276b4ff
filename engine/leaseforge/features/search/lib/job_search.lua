-- Walks through a set of jobs and matches them against a query. Lists, counts, export and bulk operations use it.

-- Compares bytes, as sorted sets do. Lua's own comparison follows the server's locale.
local function sorts_before(a, b)
  for i = 1, math.min(#a, #b) do
    local x, y = string.byte(a, i), string.byte(b, i)
    if x ~= y then
      return x < y
    end
  end
  return #a < #b
end

-- Returns the rank after a position, even if its entry is no longer in the set.
local function rank_after(key, is_descending, score, member)
  local low = is_descending and redis.call('ZCOUNT', key, '(' .. score, '+inf')
    or redis.call('ZCOUNT', key, '-inf', '(' .. score)
  local high = low + redis.call('ZCOUNT', key, score, score)
  while low < high do
    local middle = math.floor((low + high) / 2)
    local entry = redis.call(is_descending and 'ZREVRANGE' or 'ZRANGE', key, middle, middle)[1]
    if entry ~= member and sorts_before(entry, member) == is_descending then
      high = middle
    else
      low = middle + 1
    end
  end
  return low
end

-- Returns member and score of the next `limit` entries after a position. An empty score is the start of the set.
-- The key of a job's record counts as a set with this one job.
local function entries_after(key, is_descending, score, member, limit)
  if string.sub(key, 1, #RECORDS) == RECORDS then
    local id = string.sub(key, #RECORDS + 1)
    local record = read_record(id, 'created_at')
    local created_at = record and int_or_zero(record[2])
    local is_after = record and (score == '' or (created_at == tonumber(score)
      and id ~= member and sorts_before(id, member) == is_descending)
      or (created_at ~= tonumber(score) and (created_at < tonumber(score)) == is_descending))
    return is_after and { id, text(created_at) } or {}
  end
  local first = score == '' and 0 or rank_after(key, is_descending, score, member)
  return redis.call(is_descending and 'ZREVRANGE' or 'ZRANGE', key, first, first + limit - 1, 'WITHSCORES')
end

local READY_OF_TYPE = ':index:type:ready:'

local function member_id(key, member)
  local is_ready = key == PREFIX .. 'ready' or string.find(key, READY_OF_TYPE, #PREFIX, true) == #PREFIX
  return is_ready and entry_id(member) or member
end

-- Returns whether a JSON list has one of the tags.
local function lists_tag(json, tags)
  if not json then
    return false
  end
  local is_read, list = pcall(cjson.decode, json)
  for _, tag in ipairs(is_read and type(list) == 'table' and list or {}) do
    if tags[tag] then
      return true
    end
  end
  return false
end

-- A message is cut to ERROR_HEAD_BYTES of limits.py, or to a few bytes less if that would split a character.
local SHORTEST_CUT_ERROR = 56

-- The record holds the start of the last error. A longer message is read from the history.
local function error_text(job)
  local message = job.error or ''
  if #message >= SHORTEST_CUT_ERROR then
    local is_read, attempt = pcall(cmsgpack.unpack, redis.pcall('LINDEX', record_key(job.id) .. ':history', -1))
    if is_read and type(attempt) == 'table' and type(attempt.m) == 'string' then
      message = attempt.m .. '\n' .. message
    end
  end
  return string.lower((job.error_kind and job.error_kind .. ': ' or '') .. message .. '\n' .. (job.reason or ''))
end

-- The value `true` stands for any value.
local function has_fields(job, fields)
  for name, value in pairs(fields) do
    if job[name] ~= value and not (value == true and job[name]) then
      return false
    end
  end
  return true
end

local function meets_condition(job, condition)
  local test, values = condition.test, condition.values
  if test == 'equal' then
    return values[job[condition.field]] or false
  elseif test == 'tag' then
    return lists_tag(job.tags, values) or lists_tag(job.search, values)
  elseif test == 'word' then
    return values[job.id] or lists_tag(job.tags, values) or lists_tag(job.search, values)
  elseif test == 'fields' then
    for _, fields in ipairs(values) do
      if has_fields(job, fields) then
        return true
      end
    end
  elseif test == 'error' then
    local message = error_text(job)
    for _, part in ipairs(values) do
      if string.find(message, part, 1, true) then
        return true
      end
    end
  elseif job[condition.field] or condition.field == 'priority' then
    local number = int_or_zero(job[condition.field])
    for _, range in ipairs(values) do
      if number >= range[1] and number <= range[2] then
        return true
      end
    end
  end
  return false
end

-- `matcher` is the unpacked result of `pack_matcher` in matcher.py.
local function meets_conditions(matcher, job)
  -- Only dead jobs are in an error group.
  job.fp = job.state == 'dead' and job.fp
  for _, condition in ipairs(matcher.conditions) do
    if meets_condition(job, condition) == condition.is_negated then
      return false
    end
  end
  return true
end

-- Returns id, state, type and the tested fields of a job that matches, otherwise nil.
local function match_job(matcher, id)
  local record = read_record(id, unpack(matcher.fields))
  if not record then
    return nil
  end
  local job = { id = id, state = record[1] }
  for i, field in ipairs(matcher.fields) do
    job[field] = record[i + 1]
  end
  return meets_conditions(matcher, job) and job or nil
end
