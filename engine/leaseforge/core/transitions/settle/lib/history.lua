-- Records what happened to a job: in its history, in its log and for traces.
-- uses records, counters

-- Transitions of jobs that carry a trace context: kind, id, traceparent and attempts of each. Scripts that return only
-- numbers add them to their reply, so that the caller can record spans.
local traced_transitions

local function trace_transition(kind, id, traceparent, attempts)
  if traceparent then
    traced_transitions = traced_transitions or {}
    local n = #traced_transitions
    traced_transitions[n + 1], traced_transitions[n + 2], traced_transitions[n + 3], traced_transitions[n + 4] = kind, id, traceparent, attempts or '0'
  end
end

local MAX_ATTEMPTS_KEPT = 20
local MAX_LOG_LINES = 200

-- Adds the attempt of a running job to its history, and keeps the last ones. Call it before the job loses its token.
-- `entry` has the outcome `o`, and may have the kind, message and traceback of an error: `k`, `m`, `t`.
-- `p` is the step that raised it. `b` tells the runs between manual retries apart.
-- A history of the wrong type is replaced.
local function add_to_history(job, entry)
  entry.n, entry.w, entry.f = int_or_zero(job.attempts), job.worker or '', string.match(job.token or '', '^%d*')
  entry.s, entry.e, entry.b = tonumber(job.started_at or '') or NOW, NOW, int_or_zero(job.attempts_base)
  entry.k, entry.m, entry.t = entry.k or '', entry.m or '', entry.t or ''
  local key = record_key(job.id) .. ':history'
  local pushed = redis.pcall('RPUSH', key, cmsgpack.pack(entry))
  if type(pushed) == 'table' and pushed.err then
    redis.call('UNLINK', key)
    redis.call('RPUSH', key, cmsgpack.pack(entry))
  elseif pushed > MAX_ATTEMPTS_KEPT then
    redis.call('LTRIM', key, -MAX_ATTEMPTS_KEPT, -1)
  end
end

-- Adds a line to the log of a job, outside its attempts.
local function add_note(id, note)
  local key = record_key(id) .. ':log'
  ignore_damage(redis.pcall('RPUSH', key, cmsgpack.pack({ 0, NOW, '', note })))
  ignore_damage(redis.pcall('LTRIM', key, -MAX_LOG_LINES, -1))
end

-- Counts a follow-up that its queue refused for good, and notes it in the log of the parent job.
local function refuse_follow_up(parent, note)
  count('follow_ups_refused')
  if read_record(parent) then
    add_note(parent, note)
  end
end
