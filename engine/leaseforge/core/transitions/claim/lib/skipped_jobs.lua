-- Reads the jobs of a claim, and skips expired and damaged ones. `selection` comes from `select_jobs` in claim.lua.
-- uses records, counters, quarantine, claim_reply

-- A claim stops looking behind held and expired jobs after this many entries. The next claim continues.
local CLAIM_ENTRIES = 400

local function note_corrupt(selection, id, fault)
  selection.corrupt = selection.corrupt or {}
  table.insert(selection.corrupt, { id = id, fault = fault })
end

-- Returns the job of an entry of `ready`, or nil if the job cannot run. An unreadable job is listed in
-- `selection.corrupt`, and an expired one in `selection.expired`. An entry that does not match its job is dropped.
local function read_ready_job(selection, entry)
  local id = entry_id(entry)
  local job, fault = load_job_to_claim(id)
  if not job or (job.state == 'ready' and not job.seq) then
    note_corrupt(selection, id, fault or 'sequence_missing')
  elseif job.state ~= 'ready' or ready_member(job.seq, id) ~= entry then
    count('dropped')
  elseif job.expires_at and deadline_of(job.expires_at) <= NOW then
    selection.expired = selection.expired or {}
    table.insert(selection.expired, id)
    selection.hook_bytes = selection.hook_bytes + (job.on_failure and int_or_zero(job.size) or 0)
    selection.looks_further = true
  else
    return job
  end
end

local FURTHER_ENTRIES = 50

-- Adds the next entries of `ready`, to replace held and expired jobs.
local function read_further_entries(K, entries)
  local used = #entries
  if used < CLAIM_ENTRIES then
    for i, entry in ipairs(redis.call('ZRANGE', K.ready, used, used + (FURTHER_ENTRIES - 1))) do
      entries[used + i] = entry
    end
  end
end

-- Reads the payloads that are stored beside their records. A job without one moves to `selection.corrupt`.
local function read_payloads_or_skip(selection)
  local jobs, names = selection.jobs, {}
  for i = 1, #jobs do
    if not jobs[i].payload then
      names[#names + 1] = jobs[i].record .. ':in'
    end
  end
  if #names == 0 then
    return
  end
  local payloads = redis.call('MGET', unpack(names))
  for i = #jobs, 1, -1 do
    local job = jobs[i]
    job.payload = job.payload or table.remove(payloads)
    if not job.payload then
      table.remove(jobs, i)
      note_corrupt(selection, job.id, 'payload_missing')
    end
  end
end

local function quarantine_jobs(K, corrupt)
  for _, job in ipairs(corrupt) do
    quarantine(K, job.id, job.fault)
  end
end
