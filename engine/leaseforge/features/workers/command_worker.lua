-- command_worker: stores a command for a worker, which receives it with its next report
--
-- The command stays until the worker confirms it or its report expires. Workers with long leases report less often than
-- `ttl_ms`, so the command lives at least as long as the report.
--
-- keys workers, worker, command
-- ARGV[1] id      text the worker
-- ARGV[2] command text quiet, resume, stop
-- ARGV[3] ttl_ms  int  minimum lifetime of the command
-- returns ok, not_found
-- flags allow-oom
local function command_worker(K, A)
  if not redis.call('ZSCORE', K.workers, A[1]) then
    return 'not_found'
  end
  local ttl = math.max(tonumber(A[3]), redis.call('PTTL', K.worker))
  redis.call('SET', K.command, text(NOW_US) .. ' ' .. A[2], 'PX', text(ttl))
  return 'ok'
end
