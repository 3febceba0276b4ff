-- The children of a step are listed in pages, so that no script handles more than 200 of them.
--
-- A change to a step with several pages goes on the job's list `todo`, and advance_children.lua does one page at a time.
-- The next attempt finishes that list first. So a task never sees half a change.
-- uses steps

-- `kind` is jobs, digests or keys.
local function page_field(kind, name, page)
  return kind .. (page > 1 and text(page) or '') .. ':' .. name
end

-- Returns the id and the queue of each child on a page, or false behind the last page.
local function children_on_page(id, name, page)
  return unpack_table(read_step_value(id, page_field('jobs', name, page)))
end

local function remove_child_lists(id, name)
  local page = 1
  while remove_step_value(id, page_field('jobs', name, page)) do
    remove_step_value(id, page_field('digests', name, page))
    remove_step_value(id, page_field('keys', name, page))
    page = page + 1
  end
end

local function remove_outcome(id, child)
  remove_step_value(id, 'child:' .. child)
  remove_step_value(id, 'late:' .. child)
  redis.call('HDEL', steps_key(id), 'failed:' .. child, 'changed_types:child:' .. child)
end

-- Each entry has an `action` (start, cancel or forget), the `name` of its step and its next `page`. A start also has the
-- number of `pages`, and `is_cancelled` if no further child may be created. A cancel has the `request` for cancel.lua.
local function read_todo(id)
  return unpack_table(read_step_value(id, 'todo')) or {}
end

-- The score in `index:paging` is the number of pages that are yet to start. So cancellations come first.
local function write_todo(id, todo)
  local first = todo[1]
  if first then
    local is_starting = first.action == 'start' and not first.is_cancelled
    redis.call('HSET', steps_key(id), 'todo', cmsgpack.pack(todo))
    redis.call('ZADD', PREFIX .. 'index:paging', is_starting and text(first.pages - first.page + 1) or '0', id)
  else
    ignore_damage(redis.pcall('HDEL', steps_key(id), 'todo'))
    redis.call('ZREM', PREFIX .. 'index:paging', id)
  end
end

-- Such a job must not be erased yet, because only its pages name the children.
local function is_cancelling_children(id)
  local is_paging = type(redis.pcall('ZSCORE', PREFIX .. 'index:paging', id)) == 'string'
  for _, entry in ipairs(is_paging and read_todo(id) or {}) do
    if entry.action == 'cancel' then
      return true
    end
  end
  return false
end

local function count_paging_jobs()
  return read_meta().steps and int_or_zero(ignore_damage(redis.pcall('ZCARD', PREFIX .. 'index:paging'))) or 0
end

-- Puts a cancel or a forget on the list, unless the step has a single page and nothing else is to do. Returns whether
-- it did.
local function defer_to_pages(id, name, action, request)
  local todo = read_todo(id)
  if not todo[1] and not read_step_value(id, page_field('jobs', name, 2)) then
    return false
  end
  for _, entry in ipairs(todo) do
    entry.is_cancelled = entry.is_cancelled or (entry.action == 'start' and entry.name == name) or nil
  end
  todo[#todo + 1] = { action = action, name = name, page = 1, request = request }
  write_todo(id, todo)
  announce_cancellation('outbox')
  return true
end

-- Removes the pages that an attempt has staged for a wait that it never opened.
local function remove_staged_pages(id)
  local page = 1
  while not read_step_value(id, 'todo') and read_step_value(id, 'staged' .. text(page)) do
    redis.call('HDEL', steps_key(id), 'staged' .. text(page), 'staged_jobs' .. text(page))
    page = page + 1
  end
end
