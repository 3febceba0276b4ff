-- Costs, and the rate of a key.
--
-- Rates count units. A job starts when one unit is available, and then pays its whole cost. Later jobs wait out the
-- debt, so no cost is too high to start.
-- uses records, settings

-- A key whose jobs were claimed late may make up this much time, so that slow timers do not lower its rate.
local CATCH_UP_MS = 100

-- Reads the field `cost`.
local function cost_of(cost)
  return math.max(1, int_or_zero(cost))
end

-- Stores the job whose cost a queue's bucket has just paid.
local function note_debt(K, id, job_type, cost)
  redis.call('HSET', K.meta, 'debt', table.concat({ NOW_TEXT, id, text(cost_of(cost)), job_type or 'unknown' }, ' '))
end

-- Returns id, cost and type from `note_debt`, or an empty list if the bucket has changed since.
local function read_debt(meta)
  local at, id, cost, job_type = string.match(meta.debt or '', '^(%d+) (%S+) (%d+) (.*)$')
  return at and at == meta.tokens_at and { id, int_or_zero(cost), job_type } or {}
end

-- Returns the ms until a queue's bucket has one token.
local function wait_for_token(bucket, rate)
  return math.max(0, math.ceil((1 - bucket) * 1000 / rate))
end

local DEBT_WAIT_MS = 1000

-- Returns whether a queue is in debt: a job's cost has emptied the bucket, and the next one waits a second or more.
-- A stored debt can be a negative bucket without the job that caused it.
local function is_in_debt(bucket, rate)
  return (bucket < 0 or read_debt(read_meta())[1] ~= nil) and wait_for_token(bucket, rate) >= DEBT_WAIT_MS
end

-- Returns the ms from the start of a job to the next start of its key. `interval` is the time for one unit.
local function gap_after(interval, cost)
  return cost and interval * cost_of(cost) or interval
end

-- Counts the cost of the job that a claim has just selected. `selection.extra_cost` sums the units beyond one for each
-- job, and `selection.limit` falls so that the claim ends with the job that empties the bucket.
local function charge_cost(selection, job, bucket)
  selection.extra_cost = selection.extra_cost + cost_of(job.cost) - 1
  selection.limit = math.min(selection.limit, math.floor(bucket - selection.extra_cost))
end

-- Takes the costs of a claim's jobs from the queue's bucket, and returns the tokens that are left.
local function pay_for_jobs(K, selection, bucket)
  local jobs = selection.jobs
  local left = bucket - #jobs - selection.extra_cost
  redis.call('HSET', K.meta, 'tokens', string.format('%.6f', left), 'tokens_at', NOW_TEXT)
  -- Only the last job can have emptied the bucket.
  local last_job = jobs[#jobs]
  if last_job.cost then
    note_debt(K, last_job.id, last_job.type, last_job.cost)
  end
  return left
end

-- Returns the time from which the next job of a key may start, the ms for one unit, and whether a cost is stored.
-- Nil without a rate.
local function next_start(meta, key)
  local rate = meta.key_rate and tonumber(meta.key_rate)
  if not (rate and rate > 0) then
    return nil
  end
  local name, interval = PREFIX .. 'rate:' .. key, 1000 / rate
  local last, stored = unpack(redis.call('MGET', name, name .. '\ncost'))
  local cost, rate_at = string.match(stored or '', '^(%d+) (%d*)$')
  -- A cost from before the rate was removed no longer counts.
  local gap = gap_after(interval, rate_at == (meta.key_rate_at or '') and cost)
  last = stored_time(last)
  return last and math.max(last + gap, NOW - CATCH_UP_MS) or NOW, interval, stored ~= false
end

-- The last start of a key is kept for this long after the next one is allowed.
local KEEP_START_MS = 1000

-- Stores the `last` start of a key and its `cost`. `rate` also has `interval` and `had_cost` from `next_start`.
local function save_start(meta, key, rate)
  local name, ttl = PREFIX .. 'rate:' .. key, text(gap_after(rate.interval, rate.cost) + KEEP_START_MS)
  redis.call('SET', name, string.format('%.3f', rate.last), 'PX', ttl)
  if rate.cost then
    redis.call('SET', name .. '\ncost', rate.cost .. ' ' .. (meta.key_rate_at or ''), 'PX', ttl)
  elseif rate.had_cost then
    redis.call('DEL', name .. '\ncost')
  end
end

-- Returns the ms until the rate of a key allows its next start.
local function wait_for_key_rate(meta, key)
  return math.max(0, math.ceil((next_start(meta, key) or NOW) - NOW))
end
