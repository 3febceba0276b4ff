-- explain_loss: records why a worker failed to renew its leases
--
-- The worker calls it once it runs again. It changes the history of the attempts with these tokens, never a job's
-- state. A job that is dead as `poison` gets the reason `held_gil` if a task held Python's interpreter lock: no process
-- crashed.
--
-- keys guard, groups
-- ARGV[1] kind    text held_gil or lease_lost
-- ARGV[2] message text the cause, shown to operators
-- ARGV[3...] id text | token text
-- returns number of attempts explained
-- flags allow-oom
-- uses queue

-- The same as in limits.py.
local ERROR_HEAD_BYTES = 60

local function correct_reason(K, id, kind, message)
  local job = load_job(id)
  if not job or job.state ~= 'dead' or job.reason ~= 'poison' then
    return
  end
  local job_type = job.type or 'unknown'
  leave_group(id, job.fp)
  local group = record_error(K, kind .. ':' .. job_type, { type = job_type, kind = kind, message = message, id = id })
  join_group(id, group, NOW_TEXT)
  update_job(job, { reason = kind, fp = group, error_kind = kind, error = string.sub(message, 1, ERROR_HEAD_BYTES) })
end

local function explain_loss(K, A)
  local explained = 0
  for i = 1, #A.id do
    local id, fence = A.id[i], string.match(A.token[i], '^%d+')
    local key = record_key(id) .. ':history'
    local entries = ignore_damage(redis.pcall('LRANGE', key, 0, -1))
    for at = #entries, 1, -1 do
      local is_ok, entry = pcall(cmsgpack.unpack, entries[at])
      if is_ok and type(entry) == 'table' and entry.f == fence and entry.o == 'lost' then
        entry.k, entry.m = A.kind, A.message
        redis.call('LSET', key, at - 1, cmsgpack.pack(entry))
        explained = explained + 1
        if A.kind == 'held_gil' then
          correct_reason(K, id, A.kind, A.message)
        end
        break
      end
    end
  end
  return explained
end
