-- The search index of a queue: `type_counts` counts jobs by state and type, `index:<name>` lists the jobs with a tag,
-- creator, family, batch or error group.
--
-- Changes are collected here and written once at the end of the script. A damaged key never stops a transition;
-- `leaseforge reindex` repairs it.
-- uses records
-- flush 3 after count_state: flush_type_counts()
-- flush 4 after index_add: if next(index_changes) then flush_index() end

-- job type -> state -> change of the number
local state_changes = {}

-- Counts a change of `state`. `from` is nil for a new job, `to` for a removed one.
local function count_state(job_type, from, to, n)
  job_type, n = job_type or 'unknown', n or 1
  local states = state_changes[job_type]
  if not states then
    states = {}
    state_changes[job_type] = states
  end
  if from then
    states[from] = (states[from] or 0) - n
  end
  if to then
    states[to] = (states[to] or 0) + n
  end
end

local function write_type_count(job_type, state, change)
  local key, field = PREFIX .. 'type_counts', state .. ':' .. job_type
  local total = ignore_damage(redis.pcall('HINCRBY', key, field, text(change)))
  if type(total) == 'number' and total <= 0 then
    redis.call('HDEL', key, field)
  end
end

-- The field stays when the last job of the type is gone. Only the tasks of workers add one, so there are few.
local function note_steps_in_type(job_type)
  ignore_damage(redis.pcall('HSET', PREFIX .. 'type_counts', 'steps:' .. (job_type or 'unknown'), '1'))
end

local function flush_type_counts()
  for job_type, states in pairs(state_changes) do
    for state, change in pairs(states) do
      if change ~= 0 then
        write_type_count(job_type, state, change)
      end
    end
  end
end

-- index name -> job id -> score, or false to remove the job. The last change of an entry wins.
local index_changes = {}

local function index_add(name, id, score)
  local entries = index_changes[name]
  if entries then
    entries[id] = score
  else
    index_changes[name] = { [id] = score }
  end
end

local function index_remove(name, id)
  index_add(name, id, false)
end

-- Writes scores and ids to an index at once.
local function write_index(name, ...)
  ignore_damage(redis.pcall('ZADD', PREFIX .. 'index:' .. name, ...))
end

-- `unpack` takes at most 8,000 values.
local VALUES_PER_WRITE = 4000

local function flush_index()
  -- The two lists are reused, because a new table costs time.
  local added, removed = {}, {}
  for name, entries in pairs(index_changes) do
    local a, r = 0, 0
    for id, score in pairs(entries) do
      if score then
        added[a + 1], added[a + 2], a = score, id, a + 2
      else
        removed[r + 1], r = id, r + 1
      end
    end
    for first = 1, a, VALUES_PER_WRITE do
      write_index(name, unpack(added, first, math.min(a, first + (VALUES_PER_WRITE - 1))))
    end
    if r > 0 then
      ignore_damage(redis.pcall('ZREM', PREFIX .. 'index:' .. name, unpack(removed, 1, r)))
    end
  end
end

local function index_tags(id, json, score, prefix)
  local is_ok, tags = pcall(cjson.decode, json)
  for _, tag in ipairs(is_ok and type(tags) == 'table' and tags or {}) do
    if type(tag) == 'string' then
      index_add(prefix .. 'tag:' .. tag, id, score)
    end
  end
end

-- Adds the entries that a job keeps for life, made from the fields of its record. The score is its `created_at`;
-- false removes them.
local function index_job(id, job, score, prefix)
  prefix = prefix or ''
  if job.tags then
    index_tags(id, job.tags, score, prefix)
  end
  if job.search then
    index_tags(id, job.search, score, prefix)
  end
  if job.created_by then
    index_add(prefix .. 'creator:' .. job.created_by, id, score)
  end
  if job.root then
    index_add(prefix .. 'family:' .. job.root, id, score)
  end
  if job.batch then
    index_add(prefix .. 'batch:' .. job.batch, id, score)
  end
end

-- Adds the entries by which a deletion finds a job that stays only for its `keep_result`. The score is its
-- `keep_until`; false removes them.
local function index_kept_job(id, job, score)
  index_job(id, job, score, 'kept:')
  if job.key then
    index_add('kept:key:' .. job.key, id, score)
  end
end

-- Returns the fields of a record that the index is made from, or nil. A job `is_trimmed` if its record only waits for
-- the end of `keep_result`: then it is in no set or count, and only in `index:kept:...`.
local function read_indexed(id)
  local v = read_record(id, 'type', 'created_at', 'tags', 'search', 'created_by', 'root', 'batch', 'keep_until', 'fp',
    'key')
  return v and { state = v[1], type = v[2], created_at = v[3], tags = v[4], search = v[5], created_by = v[6],
    root = v[7], batch = v[8], keep_until = v[9], fp = v[10], key = v[11],
    is_trimmed = v[9] and redis.call('PTTL', record_key(id)) >= 0 }
end

-- Counts and indexes a job whose record is written.
local function list_job(id)
  local job = read_indexed(id)
  if job then
    count_state(job.type, nil, job.state)
    index_job(id, job, text(int_or_zero(job.created_at)))
  end
end

-- Removes a job from the counts and the index, before its record is removed. Pass `job` if it is read already.
local function unlist_job(id, job)
  job = job or read_indexed(id)
  if job and not job.is_trimmed then
    count_state(job.type, job.state, nil)
    index_job(id, job, false)
  end
end
