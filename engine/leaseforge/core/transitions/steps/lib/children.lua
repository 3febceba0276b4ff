-- The children of a step: their outcomes go to the parent, and its cancellation goes to them.
--
-- An outcome is a state, a space, and the result or the error as JSON. Messages to another queue go through the outbox.
-- The parent gets a copy of the outcome, so trimming a child loses nothing. All cancellations also go through the
-- outbox, so that no script walks a tree.
-- uses steps, child_pages, outbox_entry

-- The journal copies a parent with several pages only after this many replies. It has the others in the children.
local REPLIES_PER_COPY = 1000

local function is_completed(outcome)
  return outcome and string.find(outcome, '^completed ') ~= nil
end

local function failed_outcome(state, kind, message)
  return state .. ' ' .. cjson.encode({ kind = kind, message = message })
end

-- A message has the form of a job in the outbox. `kind` is `reply:` or `cancel:`. While one waits there, later messages
-- of that kind for that child are ignored.
local function send_message(kind, queue, child, parent, outcome, mark)
  local extra = mark and cmsgpack.pack({ changed_types = mark }) or ''
  local entry = pack_entry({ kind, queue, kind .. child, parent, outcome, '0', '0', extra })
  ignore_damage(redis.pcall('HSETNX', PREFIX .. 'outbox', kind .. child, entry))
end

-- `mark` names the parts of the result that JSON has changed, or is false.
local function add_outcome(id, field, child, outcome, mark)
  add_step_value(id, field .. child, outcome)
  if mark then
    set_changed_types(id, 'child:' .. child, mark)
  end
end

-- `failed:<child>` tells a failure from a result without reading it.
local function add_failure(id, name, child, outcome)
  add_step_value(id, 'child:' .. child, outcome)
  redis.call('HSET', steps_key(id), 'failed:' .. child, name)
end

-- Children of this queue get a message too, so that one script never walks through a whole tree.
local function cancel_page(id, name, children, request)
  for _, child in ipairs(children) do
    if redis.call('HDEL', steps_key(id), 'open:' .. child[1]) == 1 then
      add_failure(id, name, child[1], 'cancelled ')
      send_message('cancel:', child[2], child[1], id, request)
      announce_cancellation('outbox')
    end
  end
end

local function cancel_children(id, name)
  if kind_of(name) ~= 'children' then
    return
  end
  local request = redis.call('HGET', record_key(id), 'cancel_requested') or ''
  if not defer_to_pages(id, name, 'cancel', request) then
    cancel_page(id, name, children_on_page(id, name, 1) or {}, request)
  end
end

-- Returns whether a failed child belongs to a waiting step, and whether another child of that step has failed.
local function find_failures(id, name, step, child)
  if step.pages then
    return read_step_value(id, 'failed:' .. child) == name, int_or_zero(step.failures) > 1
  end
  local is_own, has_other = false, false
  for _, other in ipairs(children_on_page(id, name, 1) or {}) do
    local stored = read_step_value(id, 'child:' .. other[1])
    if other[1] == child then
      is_own = true
    elseif stored and not is_completed(stored) then
      has_other = true
    end
  end
  return is_own, has_other
end

-- Stores the result of a child that has completed after a failure. It replaces the failure only while the wait is open.
-- Afterwards the task may have acted on the failure, so the result is kept for a retry of the step.
local function receive_late_result(id, name, child, outcome, mark)
  local earlier = read_step_value(id, 'child:' .. child)
  if not earlier or is_completed(earlier) or read_step_value(id, 'late:' .. child) then
    return
  end
  local step, is_own, has_other = name and read_step(id, name), false, false
  if step and step.state == 'waiting' then
    is_own, has_other = find_failures(id, name, step, child)
  end
  if is_own then
    step.has_failure, step.failures = has_other, step.failures and step.failures - 1
    write_step(id, name, step)
    remove_outcome(id, child)
  end
  add_outcome(id, is_own and 'child:' or 'late:', child, outcome, mark)
  steps_changed(id)
end

-- Returns why a parent cannot store the result of a child, or nil.
local function find_reply_refusal(id, step_bytes, outcome)
  if not has_room(step_bytes, outcome) then
    return 'the steps of the parent job hold more than 32 MiB: return ids instead of data'
  elseif is_large(step_bytes, outcome) and not admit_large_value(id, NO_LARGE_REPLY_ABOVE) then
    return 'Redis has no room for the results of the children: raise its maxmemory or wait, and retry the parent job'
  end
end

-- Stores the outcome of an open child in its parent `id`. The last one ends the wait. So does a result without room,
-- because further children would run in vain.
local function receive_reply(id, child, outcome, mark)
  local parent = read_record(id, 'step_bytes', 'step')
  if not parent then
    return
  end
  local name = read_step_value(id, 'open:' .. child)
  local step = name and read_step(id, name)
  local refusal = is_completed(outcome) and find_reply_refusal(id, parent[2], outcome)
  -- A refused result is kept for a retry, because trim.lua soon removes the child and its copy.
  local is_kept = is_completed(outcome)
    and (not refusal or (#outcome <= LARGE_VALUE_BYTES and has_room(parent[2], outcome)))
  if not step then
    if parent[1] ~= 'completed' and is_kept then
      receive_late_result(id, parent[3], child, outcome, mark)
    end
    return
  end
  redis.call('HDEL', steps_key(id), 'open:' .. child)
  step.open = int_or_zero(step.open) - 1
  if is_completed(outcome) and not refusal then
    add_outcome(id, 'child:', child, outcome, mark)
  else
    add_failure(id, name, child, refusal and failed_outcome('refused', 'bad_step', refusal) or outcome)
    step.has_failure, step.failures = true, step.size and int_or_zero(step.failures) + 1
    if is_kept then
      add_outcome(id, 'late:', child, outcome, mark)
    end
  end
  if step.state == 'waiting' and (refusal or step.open <= 0) then
    if step.open > 0 then
      cancel_children(id, name)
    end
    end_wait(id, name, step, step.has_failure and 'failed' or 'done')
    return
  end
  write_step(id, name, step)
  steps_changed(id)
  if step.pages and step.open % REPLIES_PER_COPY ~= 0 then
    forget_change(id)
  end
end

local function outcome_of(id, state, attempts)
  local outcome = state .. ' '
  if state == 'completed' then
    outcome = outcome .. (redis.call('MGET', record_key(id) .. ':out')[1] or '')
  elseif state == 'dead' then
    local last = unpack_table(ignore_damage(redis.pcall('LINDEX', record_key(id) .. ':history', -1)))
    if last and last.n == int_or_zero(attempts) then
      outcome = failed_outcome(state, last.k, last.m)
    end
  elseif state == 'cancelled' and redis.pcall('HGET', record_key(id), 'reason') == 'expired' then
    outcome = failed_outcome(state, 'expired', 'the child job has expired')
  end
  return outcome
end

-- Call it when a child ends in `state`, after its result and its history are written. Its parent knows it as `child`.
local function reply_to_parent(id, child, state)
  local record = read_record(id, 'parent', 'parent_queue', 'attempts', 'changed_types')
  local _, parent, queue, attempts, mark = unpack(record or {})
  local outcome = outcome_of(id, state, attempts)
  if parent and queue == string.match(PREFIX, '{(.-)}') then
    receive_reply(parent, child, outcome, mark)
  elseif parent and queue then
    send_message('reply:', queue, child, parent, outcome, mark)
  end
end

-- Ends a wait without an answer.
local function time_out(id, name, step)
  cancel_children(id, name)
  end_wait(id, name, step, kind_of(name) == 'sleep' and 'done' or 'timed_out')
end

-- Call it before a job that has waited changes to the state `to`, in which it no longer waits.
local function leave_waits(id, to)
  index_remove('approvals', id)
  remove_staged_pages(id)
  for name, step in pairs(to == 'cancelled' and read_all_steps(id, { children = true }) or {}) do
    if step.state == 'waiting' then
      cancel_children(id, name)
    end
  end
end
