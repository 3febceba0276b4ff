-- Checks and stores the jobs that an attempt has enqueued. Those for other queues go to the outbox.
-- uses queue, enqueue, outbox, unstored_jobs

-- Unpacks the follow-ups of one job: strings with their lengths in front, first the queue, then the arguments of
-- enqueue. Returns `own`, the arguments for this queue, and `outgoing`, the jobs for the outbox. Raises if they
-- cannot be stored.
local function read_follow_ups(K, parent, packed)
  local at, fields, own, outgoing = 1, {}, {}, {}
  while at <= #packed do
    fields[#fields + 1], at = struct.unpack('>I4c0', packed, at)
    if #fields == 1 + JOB_ARGUMENTS then
      if fields[1] == '' then
        for i = 2, #fields do
          own[#own + 1] = fields[i]
        end
      else
        local entry = pack_entry({ parent, unpack(fields) })
        outgoing[#outgoing + 1] = { id = fields[2], entry = entry, batch = read_entry(entry).batch }
      end
      fields = {}
    end
  end
  if #own > 0 then
    check_enqueue(K, own)
  end
  if #outgoing > 0 then
    -- Raises if the key has the wrong type.
    redis.call('HLEN', K.outbox)
  end
  return { parent = parent, own = own, outgoing = outgoing }
end

-- Stores a list of results of `read_follow_ups`.
local function store_follow_ups(K, families)
  local own = {}
  for _, family in ipairs(families) do
    -- Added up, because a job that is requeued keeps its earlier follow-ups.
    local size = #family.own / JOB_ARGUMENTS + #family.outgoing
    ignore_damage(redis.pcall('HINCRBY', record_key(family.parent), 'follow_ups', text(size)))
    for _, job in ipairs(family.outgoing) do
      -- A member of a batch counts as open in this queue while it is in the outbox.
      if add_to_outbox(K, job.id, job.entry) and job.batch then
        count_member(job.batch, nil, 'open')
      end
    end
    for i = 1, #family.own do
      own[#own + 1] = family.own[i]
    end
  end
  are_follow_ups = true
  if #own > 0 then
    enqueue_without_loss(K, own)
  end
end
