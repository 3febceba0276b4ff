-- convert_jobs: marks jobs with a unique key, and turns a fixed backoff into equal delays
--
-- keys guard
-- ARGV[1] place  text a state, or outbox
-- ARGV[2] cursor int  0 for the first call
-- returns the next cursor or 0 at the end, the number of jobs read
-- flags allow-oom
-- uses records
local PAGE_SIZE = 500
local OUTBOX_PAGE_SIZE = 20
-- The defaults of layout 1.
local DEFAULT_BACKOFF_BASE_MS = 1000
local DEFAULT_BACKOFF_CAP_MS = 60000

-- Returns the converted options, or nil if they stay.
local function without_fixed_backoff(json)
  local is_ok, options = pcall(cjson.decode, json or '{}')
  if is_ok and type(options) == 'table' and options.b == 'fixed' then
    local delay = math.min(tonumber(options.bb) or DEFAULT_BACKOFF_BASE_MS,
      tonumber(options.bc) or DEFAULT_BACKOFF_CAP_MS)
    options.b, options.bb, options.bc = nil, delay, delay
    return cjson.encode(options)
  end
end

-- An entry has eight strings, each with its length in front. The last holds the optional fields of the follow-up.
local function convert_follow_up(entry)
  local start, next_start, last = 1, 1, nil
  for _ = 1, 8 do
    start = next_start
    last, next_start = struct.unpack('>I4c0', entry, start)
  end
  local extra = cmsgpack.unpack(last)
  extra.options = without_fixed_backoff(extra.options)
  local packed = cmsgpack.pack(extra)
  return extra.options and string.sub(entry, 1, start - 1) .. struct.pack('>I4c0', #packed, packed)
end

local function convert_outbox(cursor)
  local next_cursor, entries = unpack(redis.call('HSCAN', PREFIX .. 'outbox', cursor, 'COUNT', OUTBOX_PAGE_SIZE))
  for i = 1, #entries, 2 do
    local is_ok, entry = pcall(convert_follow_up, entries[i + 1])
    if is_ok and entry then
      redis.call('HSET', PREFIX .. 'outbox', entries[i], entry)
    end
  end
  return { next_cursor, #entries / 2 }
end

local function convert_jobs(K, A)
  if A.place == 'outbox' then
    return convert_outbox(A.cursor)
  end
  local first = tonumber(A.cursor)
  local members = redis.call('ZRANGE', PREFIX .. A.place, first, first + PAGE_SIZE - 1)
  for _, member in ipairs(members) do
    local id = A.place == 'ready' and entry_id(member) or member
    local record = read_record(id, 'unique_key', 'options') or {}
    if record[2] then
      redis.call('HSET', record_key(id), 'holds', '1')
    end
    local options = record[3] and without_fixed_backoff(record[3])
    if options then
      redis.call('HSET', record_key(id), 'options', options)
    end
  end
  return { #members < PAGE_SIZE and '0' or text(first + PAGE_SIZE), #members }
end
