-- advance_children: (nothing) -> ready | scheduled, for one page of children; or cancels or forgets one page
--
-- Does the next page on the list of steps/lib/child_pages.lua. A repeated call does another page.
--
-- keys guard, meta, counts, ready, running, scheduled, groups, types, wake, outbox
-- ARGV[1] id text the parent; empty: the next one of the queue
-- returns 1 if that parent, or the queue, has more to do
-- flags allow-oom
-- uses queue, follow_ups, suspension

-- Returns whether the entry has further pages.
local function start_page(K, id, entry)
  local name, number = entry.name, text(entry.page)
  local page = unpack_table(read_step_value(id, 'staged' .. number))
  if not page then
    return false
  end
  local family = not entry.is_cancelled and read_follow_ups(K, id, read_step_value(id, 'staged_jobs' .. number) or '')
  redis.call('HDEL', steps_key(id), 'staged' .. number, 'staged_jobs' .. number)
  local completed, step = open_page(id, name, entry.page, page), read_step(id, name)
  if family then
    store_follow_ups(K, { family })
    -- A restored parent must not start this page again.
    steps_changed(id)
  end
  for _, child in ipairs(entry.is_cancelled and page.created or {}) do
    if redis.call('HDEL', steps_key(id), 'open:' .. child) == 1 then
      add_failure(id, name, child, 'cancelled ')
    end
  end
  if completed > 0 and step and step.state == 'waiting' then
    step.open = int_or_zero(step.open) - completed
    if step.open > 0 then
      write_step(id, name, step)
    else
      end_wait(id, name, step, step.has_failure and 'failed' or 'done')
    end
  end
  return entry.page < entry.pages
end

-- Returns whether the entry has further pages.
local function do_page(K, id, entry)
  if entry.action == 'start' then
    return start_page(K, id, entry)
  end
  local children = children_on_page(id, entry.name, entry.page)
  if children and entry.action == 'cancel' then
    cancel_page(id, entry.name, children, entry.request)
  elseif children then
    for _, child in ipairs(children) do
      remove_outcome(id, child[1])
    end
  elseif entry.action == 'forget' then
    remove_child_lists(id, entry.name)
  end
  return children and true
end

local function advance_children(K, A)
  local id = A.id ~= '' and A.id or redis.call('ZRANGE', PREFIX .. 'index:paging', 0, 0)[1]
  if not id then
    return 0
  end
  local todo = read_record(id) and read_todo(id) or {}
  if todo[1] and do_page(K, id, todo[1]) then
    todo[1].page = todo[1].page + 1
  elseif todo[1] then
    table.remove(todo, 1)
    steps_changed(id)
  end
  write_todo(id, todo)
  return (todo[1] or (A.id == '' and count_paging_jobs() > 0)) and 1 or 0
end
