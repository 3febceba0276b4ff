-- read_streams: reads the streams of several jobs, each after a position, and asks for a notification of what follows
--
-- It stops after about 1 MiB. The caller asks again for the jobs that got no reply.
--
-- keys guard
-- ARGV[1] subscriber text the client to notify; empty: none
-- ARGV[2...] id text | after text a position: see lib/streams.lua
-- returns per job: state, position of its last event, replays, creator, 1 if entries are left, entries; or empty
-- flags optional-writes
-- uses queue

local READ_BYTES = 1048576
local READ_ENTRIES = 16
-- Makes many small entries count, because they take time too.
local BYTES_PER_ENTRY = 512

-- Returns the id and the three values of each entry, what is left of `budget`, and whether entries may be left.
local function read_entries(id, after, budget)
  local found = {}
  repeat
    local entries = ignore_damage(redis.pcall('XRANGE', stream_key(id), '(' .. after, '+', 'COUNT', READ_ENTRIES))
    for _, entry in ipairs(entries) do
      local fields = entry[2]
      after, budget = entry[1], budget - #(fields[6] or '') - BYTES_PER_ENTRY
      found[#found + 1] = { after, fields[2], fields[4] or '', fields[6] or '' }
    end
    if #entries < READ_ENTRIES then
      return found, budget, false
    end
  until budget <= 0
  return found, budget, true
end

local function read_streams(K, A)
  local pages, budget = {}, READ_BYTES
  for i = 1, #A.id do
    local id, after = A.id[i], A.after[i]
    local job = read_record(id, 'stream', 'readers', 'replays', 'created_by')
    pages[i] = {}
    if job and job[1] ~= 'deleted' then
      local state, position, entries, has_more = job[1], job[2], {}, false
      if position and position ~= after then
        entries, budget, has_more = read_entries(id, after, budget)
      end
      if A.subscriber ~= '' and not ENDED[state] then
        add_waiter(id, 'readers', job[3], A.subscriber .. ' ', '1')
      end
      pages[i] = { state, position or '0-0', job[4] or '0', job[5] or '', has_more and 1 or 0, entries }
    end
    if budget <= 0 then
      break
    end
  end
  return pages
end
