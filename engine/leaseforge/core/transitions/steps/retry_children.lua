-- retry_children: dead | cancelled -> ready, for the children of a step that runs again
--
-- A child that never started is erased instead: its parent creates it again, so that its delay applies.
--
-- keys guard, meta, counts, ready, running, cancelled, dead, wake, outbox
-- ARGV[1] action_id text the parent's token; a repeated call retries no child twice
-- ARGV[2...] id text
-- returns per child: open (also in the outbox), missing, or stopping (it runs, but is being cancelled)
-- flags allow-oom
-- uses queue, deletion, replay
local function retry_children(K, A)
  check_sets(K)
  local answers = {}
  for i = 1, #A.id do
    local job, answer = load_job(A.id[i]), 'open'
    if not job then
      answer = redis.call('HGET', K.outbox, A.id[i]) and 'open' or 'missing'
    elseif job.state == 'deleted' then
      answer = 'missing'
    elseif job.state == 'cancelled' and int_or_zero(job.attempts) == 0 then
      if job.hook_id then
        withdraw_hook(job)
      end
      discard(job, A.action_id, '', '1')
      count('deleted')
      answer = 'missing'
    elseif job.cancel_requested then
      answer = 'stopping'
    else
      replay(K, A.id[i], A.action_id, { dead = true, cancelled = true }, '')
    end
    if not job or job.state ~= 'completed' then
      -- The parent has this failure already. A second copy would end its new wait.
      ignore_damage(redis.pcall('HDEL', K.outbox, 'reply:' .. A.id[i]))
    end
    answers[i] = answer
  end
  return answers
end
