-- register_queue: adds a queue to the list of all queues
--
-- Lists, lookups by job id and workers that serve all queues read this list. The reply has all else that a
-- producer must know, so that it needs no second call.
--
-- keys queues, fields, schema
-- ARGV[1] limit   int maximum number of queues
-- ARGV[2] name    text the queue
-- ARGV[3] version int layout version of the caller
-- returns the layout version or nil; the members and scores of `fields`, or refused (too many queues, other layout);
-- 1 if the server has or recently had replicas, is part of a cluster, or hides its state, else 0
-- flags allow-oom
local function register_queue(K, A)
  local version = redis.call('GET', K.schema)
  if version and version ~= A.version then
    return { version, 'refused' }
  end
  if not redis.call('ZSCORE', K.queues, A.name) then
    if redis.call('ZCARD', K.queues) >= tonumber(A.limit) then
      return { version, 'refused' }
    end
    redis.call('ZADD', K.queues, NOW, A.name)
  end
  -- A damaged list of fields must not stop new jobs.
  local fields = redis.pcall('ZRANGE', K.fields, 0, -1, 'WITHSCORES')
  local info = redis.pcall('INFO', 'replication', 'cluster')
  local is_alone = type(info) == 'string' and string.find(info, 'repl_backlog_active:0', 1, true)
    and not string.find(info, 'cluster_enabled:1', 1, true)
  return { version, fields.err and {} or fields, is_alone and 0 or 1 }
end
