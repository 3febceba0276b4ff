-- read_set_sizes: counts the jobs in some sets of a queue
--
-- keys guard, meta, type_counts
-- ARGV[1] types msgpack job types; if any are given, a state that has none of them counts as empty
-- ARGV[2...] set text a state, index:<name>, or job:<id> for one job | low text lowest score | high text highest score
-- returns now, then the size of each set; or empty if there is no such queue
-- flags no-writes
-- uses queue
local function lacks_types(K, state, types)
  for _, job_type in ipairs(types) do
    if redis.pcall('HEXISTS', K.type_counts, state .. ':' .. job_type) ~= 0 then
      return false
    end
  end
  return #types > 0
end

local function read_set_sizes(K, A)
  if redis.call('EXISTS', K.meta) == 0 then
    return {}
  end
  local reply, types = { NOW }, cmsgpack.unpack(A[1])
  for i = 2, #A, 3 do
    local kind, size = string.match(A[i], '^(%a+):'), 0
    if kind == 'job' then
      size = redis.call('EXISTS', PREFIX .. A[i])
    elseif kind == 'index' or not lacks_types(K, A[i], types) then
      local key, low, high = PREFIX .. A[i], A[i + 1], A[i + 2]
      size = low == '-inf' and high == 'inf' and redis.call('ZCARD', key) or redis.call('ZCOUNT', key, low, high)
    end
    reply[#reply + 1] = size
  end
  return reply
end
