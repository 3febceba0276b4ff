-- Decides whether a claim starts a job that has a key, or holds it: see fairness.lua and order.lua.
-- uses records, order, rates, turns, fairness

-- Returns whether an older job of the key must start before `entry`, because that job has taken a new turn.
local function is_behind_returned(K, keys, entry, job)
  local key, place = job.key, int_or_zero(string.sub(entry, 1, SEQ_DIGITS))
  keys.last_turn = keys.last_turn or last_new_turn()
  if unlist_returned(key, entry_id(entry), job.held_seq) or (place <= keys.last_turn and has_returned(K, key)) then
    keys.returned[key] = true
  end
  if not keys.returned[key] or job.order or has_kept_slot(entry_id(entry), key) then
    return false
  end
  local score, seq = tonumber(redis.call('ZSCORE', K.ready, entry)), tonumber(job.held_seq or '') or place
  -- A returned job can be held again, for example after its limit was lowered.
  for _, set in ipairs({ returned_key(key), PREFIX .. 'held:' .. key }) do
    local first, first_score = unpack(ignore_damage(redis.pcall('ZRANGE', set, 0, 0, 'WITHSCORES')))
    first_score = tonumber(first_score or '') or math.huge
    if first_score < score or (first_score == score and int_or_zero(string.sub(first, 1, SEQ_DIGITS)) < seq) then
      return true
    end
  end
  return false
end

-- Returns whether a claim may start a job, and then uses a slot and a start of its key. `keys` collects the keys of one
-- claim for `save_keys`.
local function admit_job(K, meta, keys, entry, job)
  local id, key = entry_id(entry), job.key
  if is_behind_returned(K, keys, entry, job) or meta['paused:' .. key] then
    return false
  end
  if job.order and not is_first_in_line(keys.firsts, id, key, job.order) then
    return false
  end
  local rate = keys.rates[key]
  if not rate and meta.key_rate then
    local start, interval, had_cost = next_start(meta, key)
    rate = start and { start = start, interval = interval, had_cost = had_cost,
      has_held = meta.held and redis.call('EXISTS', PREFIX .. 'held:' .. key) == 1 }
    keys.rates[key] = rate
  end
  -- A newer job must not take the start that a held one waits for.
  if (rate and (rate.start > NOW or (rate.has_held and not job.held_seq)))
      or not take_slot(K, keys.slots, id, key, job.key_limit) then
    return false
  end
  if rate then
    rate.last, rate.cost, rate.start = rate.start, job.cost, rate.start + gap_after(rate.interval, job.cost)
  end
  if job.order then
    pin_to_front(id, key, job.order)
  end
  return true
end

-- Returns true if a claim may start the job, and otherwise holds it. Creates `selection.keys` for `admit_job`.
local function admit_or_hold(K, meta, selection, entry, job)
  selection.keys = selection.keys or { slots = {}, rates = {}, held = {}, firsts = {}, returned = {} }
  job.key_limit = key_limit_of(meta, job.key_limit)
  -- After a retry, the place from before its last turn no longer counts.
  if job.held_seq and not meta.key_rate and job.seq ~= job.new_turn then
    job.held_seq = nil
  end
  if admit_job(K, meta, selection.keys, entry, job) then
    return true
  end
  hold_job(K, entry, job.type, job)
  selection.keys.held[job.key] = true
  selection.looks_further = true
  return false
end

-- Ends a claim: counts the jobs that it has held, stores each key's last start, and sets the timers.
-- Returns whether it may have held a job only to keep it behind a returned one. Its key can then still have room.
local function save_keys(meta, keys)
  local may_have_room = false
  for key in pairs(keys.held) do
    count_held(key)
    may_have_room = may_have_room or keys.returned[key]
    -- The first job may be held too, for example if the one before it has ended without leaving the line.
    if keys.firsts[key] ~= nil or keys.returned[key] then
      set_key_timer(key, NOW)
    end
  end
  for key, rate in pairs(keys.rates) do
    if rate.last then
      save_start(meta, key, rate)
    end
    if rate.has_held or keys.held[key] then
      set_key_timer(key, rate.start)
    end
  end
  return may_have_room
end
