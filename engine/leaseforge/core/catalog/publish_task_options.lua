-- publish_task_options: notes that a worker runs a version of the tasks, and stores their options
--
-- A version is the digest of the options and field names of a worker's tasks. The hash `types` has the fields:
--   <version>  JSON: `tasks` has the options and the payload's `shape` by job type, `queues` the queues of its workers
--   versions   JSON: for each version its `start`, its `stop` (in the future while it runs) and its `state`
--   revision   changes whenever readers must read the hash again
--
-- keys types, task_workers
-- ARGV[1] version text
-- ARGV[2] worker  text its run id
-- ARGV[3] ttl_ms  int  the worker counts as running for this long; 0 if it stops
-- ARGV[4] age_ms  int  time since its first call
-- ARGV[5] content text JSON with `tasks` and `queues`, or empty if the worker has sent it before
-- returns the revision, or empty if the call must be repeated with its content
-- flags allow-oom
local RUNNING, STARTING, STOPPED, GONE = 0, 1, 2, 3
local STARTING_MS, GONE_MS = 3000, 3600000
local MAX_STOPPED_VERSIONS, MAX_SERVED_QUEUES = 100, 100

-- Damage must not last: the next publication replaces it.
local function read_json(K, field)
  local is_valid, value = pcall(cjson.decode, redis.call('HGET', K.types, field) or '{}')
  return is_valid and type(value) == 'table' and value or {}
end

-- Returns whether any queue is new.
local function add_queues(queues, others)
  if queues['*'] then
    return false
  end
  local is_changed, size = false, 0
  for name in pairs(others) do
    is_changed = is_changed or not queues[name]
    queues[name] = 1
  end
  for _ in pairs(queues) do
    size = size + 1
  end
  if size > MAX_SERVED_QUEUES then
    queues['*'] = 1
  end
  return is_changed
end

-- A stopped version keeps only the tasks that differ from the new ones. Returns whether it has lost any.
-- If it has further tasks, it may be another service that shares a library. Only the shared tasks' queues then pass on.
local function take_over(K, versions, name, content)
  local old, is_changed, has_further_tasks = read_json(K, name), false, false
  local served, shared_queues = old.queues or {}, {}
  for job_type, options in pairs(old.tasks or {}) do
    has_further_tasks = has_further_tasks or not content.tasks[job_type]
    if content.tasks[job_type] == options then
      old.tasks[job_type], is_changed = nil, true
      local queue = cjson.decode(options).queue
      if queue then
        shared_queues[queue] = served[queue] or served['*']
      end
    end
  end
  if not is_changed then
    return false
  end
  add_queues(content.queues, has_further_tasks and shared_queues or served)
  if next(old.tasks) then
    redis.call('HSET', K.types, name, cjson.encode(old))
  else
    redis.call('HDEL', K.types, name)
    versions[name] = nil
  end
  return true
end

-- Returns whether anything has changed.
local function store_content(K, versions, version, content)
  local stored, stopped = read_json(K, version), {}
  local new_queues = content.queues
  content.queues = stored.queues or {}
  local is_changed = add_queues(content.queues, new_queues) or not stored.tasks
  for name, other in pairs(versions) do
    if name ~= version and other.stop <= NOW then
      is_changed = take_over(K, versions, name, content) or is_changed
      stopped[#stopped + 1] = versions[name] and name
    end
  end
  table.sort(stopped, function(a, b)
    return versions[a].stop > versions[b].stop
  end)
  for i = MAX_STOPPED_VERSIONS + 1, #stopped do
    redis.call('HDEL', K.types, stopped[i])
    versions[stopped[i]], is_changed = nil, true
  end
  redis.call('HSET', K.types, version, cjson.encode(content))
  return is_changed
end

-- Returns the time until which any worker of the version counts as running.
local function renew_worker(K, worker, ttl)
  redis.call('ZREMRANGEBYSCORE', K.task_workers, '-inf', text(NOW - 1))
  redis.call('ZADD', K.task_workers, text(NOW + ttl), worker)
  local stop = tonumber(redis.call('ZRANGE', K.task_workers, -1, -1, 'WITHSCORES')[2])
  redis.call('PEXPIREAT', K.task_workers, text(stop))
  return stop
end

local function state_of(version)
  if version.stop > NOW then
    return version.start + STARTING_MS > NOW and STARTING or RUNNING
  end
  return version.stop + GONE_MS > NOW and STOPPED or GONE
end

local function publish_task_options(K, A)
  local versions, ttl = read_json(K, 'versions'), tonumber(A.ttl_ms)
  local own = versions[A.version]
  local is_running = own and own.stop > NOW
  -- After a loss of data, another worker of this version may have published first, with other queues.
  if A.content == '' and not (is_running and redis.call('ZSCORE', K.task_workers, A.worker)) then
    return ''
  end
  local stop = renew_worker(K, A.worker, ttl)
  local is_changed = A.content ~= '' and store_content(K, versions, A.version, cjson.decode(A.content))
  if is_running then
    own.stop = stop
  else
    -- By the worker's age, so that an outage of Redis does not make an old version the newest.
    versions[A.version] = { start = NOW - tonumber(A.age_ms), stop = stop }
  end
  for _, version in pairs(versions) do
    local state = state_of(version)
    is_changed, version.state = is_changed or state ~= version.state, state
  end
  local revision = not is_changed and redis.call('HGET', K.types, 'revision')
  revision = revision or redis.sha1hex(NOW_TEXT .. A.worker .. (redis.call('HGET', K.types, 'revision') or ''))
  redis.call('HSET', K.types, 'versions', cjson.encode(versions), 'revision', revision)
  return revision
end
