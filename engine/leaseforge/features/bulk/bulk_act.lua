-- bulk_act: applies the action of a bulk operation to its next jobs
--
-- Handles up to `limit` collected jobs, and skips those whose revision has changed. The results are counted in
-- the same call, so that each job is changed only once, even if the runner crashes. A job that fails does not
-- affect the others.
--
-- keys guard, meta, counts, ready, running, scheduled, retrying, completed, cancelled, dead, deleted, groups, wake
-- keys outbox, progress, chosen, watched
-- ARGV[1] term      int  the runner's term; an earlier one is refused
-- ARGV[2] run       int  number of the run; a halted one is refused
-- ARGV[3] at        int  jobs handled before this call; a repeated call does nothing
-- ARGV[4] limit     int  number of jobs, 1 to 100
-- ARGV[5] action    text retry, requeue, cancel, delete, promote, restore, erase, move, reprioritise, reschedule, restart
-- ARGV[6] operation text the operation's id, stored as last_op of the jobs
-- ARGV[7] watch     int  limit of watched jobs
-- ARGV[8] keep_ms   int  retention of the progress
-- ARGV[9] user      text the user who runs the operation
-- ARGV[10] value     text the new queue, priority or due time in ms; empty for other actions
-- returns answer (ok, already_done, fenced, halted, not_found), fields and values of the progress; traced transitions, if any
-- flags allow-oom
-- uses queue, deletion, bulk_progress, replay, retry, requeue, cancel, delete, restore, promote_job, move, reprioritise, reschedule, restart

local WAITS_AT_STEP = 'waiting at a step'

local function perform(K, action, id, operation, user, value)
  if action == 'retry' then
    return retry(K, { id, operation, '0', '', '', '' })
  elseif action == 'requeue' then
    return requeue(K, { id, operation, '' })
  elseif action == 'cancel' then
    return cancel(K, { id, operation })
  elseif action == 'delete' or action == 'erase' then
    return delete(K, { id, '', operation, user, action == 'erase' and '1' or '0' })
  elseif action == 'restore' then
    return restore(K, { id, operation })
  elseif action == 'move' then
    return move(K, id, operation, value)
  elseif action == 'reprioritise' then
    return reprioritise(K, { id, operation, value })
  elseif action == 'reschedule' then
    return reschedule(K, { id, operation, value, '0' })
  elseif action == 'restart' then
    return restart(K, { id, operation, '0' })
  end
  local waits = redis.call('HGET', record_key(id), 'waits')
  if waits == 'batch' then
    -- A query for scheduled jobs matches these by accident. Only an action on one job may end a batch early.
    return { 'conflict', WAITS_FOR_BATCH }
  elseif waits and waits ~= 'key' then
    -- The job would only wait again.
    return { 'conflict', WAITS_AT_STEP }
  end
  return promote_job(K, { id, operation })
end

-- Applies the action to one job. Returns the name of the counter, and stores the text of an error in `faults`.
local function act(K, entry, action, operation, user, value, faults)
  local id, version = string.match(entry, '^(.*) (%S+)$')
  local job = load_job(id)
  if not job then
    return 'gone', id
  end
  if version_of(job.rev, job.created_at) ~= version then
    return job.state == 'deleted' and 'gone' or 'changed', id
  end
  local is_ok, reply = pcall(perform, K, action, id, operation, user, value)
  if not is_ok then
    faults[1] = string.sub(type(reply) == 'table' and reply.err or reply, 1, 200)
    return 'failed:fault', id
  end
  if reply[1] == 'ok' then
    return 'done', id
  end
  if reply[2] == WAITS_FOR_BATCH then
    return 'failed:follows_batch', id
  end
  if reply[2] == WAITS_AT_STEP then
    return 'failed:waits_at_step', id
  end
  if reply[2] == HAS_STEPS then
    return 'failed:has_steps', id
  end
  if reply[1] == 'conflict' then
    return (reply[3] or '') ~= '' and 'failed:unique_key_taken' or 'failed:invalid_transition', id
  end
  return 'changed', id
end

local function bulk_act(K, A)
  check_sets(K)
  local progress = redis.call('HMGET', K.progress, 'term', 'halted', 'at', 'step')
  if not progress[4] then
    return progress_reply(K, 'not_found')
  end
  if int_or_zero(progress[1]) > int_or_zero(A[1]) then
    return progress_reply(K, 'fenced')
  end
  if int_or_zero(progress[2]) >= int_or_zero(A[2]) then
    return progress_reply(K, 'halted')
  end
  if int_or_zero(progress[3]) ~= int_or_zero(A[3]) then
    return progress_reply(K, 'already_done')
  end
  local entries = redis.call('LRANGE', K.chosen, 0, tonumber(A[4]) - 1)
  local room = tonumber(A[7]) - redis.call('ZCARD', K.watched)

  local results, faults, watching = {}, {}, {}
  wakes_later = true
  for _, entry in ipairs(entries) do
    local result, id = act(K, entry, A[5], A[6], A[9], A[10], faults)
    results[result] = (results[result] or 0) + 1
    if result == 'done' and #watching < 2 * room then
      local job = read_record(id, 'failures', 'earlier_failures') or {}
      local failures = int_or_zero(job[2]) + int_or_zero(job[3])
      watching[#watching + 1] = NOW_TEXT
      watching[#watching + 1] = failures > 0 and id .. ' ' .. text(failures) or id
    end
  end
  wakes_later = false
  for result, n in pairs(results) do
    redis.call('HINCRBY', K.progress, result, n)
  end
  redis.call('HSET', K.progress, 'term', A[1], 'at', text(int_or_zero(A[3]) + #entries), 'fault', faults[1] or '')
  redis.call('LTRIM', K.chosen, #entries, -1)
  redis.call('PEXPIRE', K.progress, A[8])
  redis.call('PEXPIRE', K.chosen, A[8])
  if #watching > 0 then
    redis.call('ZADD', K.watched, unpack(watching))
    redis.call('PEXPIRE', K.watched, A[8])
  end
  wake_if_claimable(K)
  local answer = progress_reply(K, 'ok')
  answer[3] = traced_transitions
  return answer
end
