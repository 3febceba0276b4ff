-- pick_children: returns the open children of the next waiting parents, for a check
--
-- The workers of a queue share one cursor, which goes round `scheduled` from the latest due time. So the check needs no
-- index, and also finds parents that the journal has restored.
--
-- keys guard, meta, scheduled, outbox
-- ARGV[1] limit    int about this many jobs and children are read
-- ARGV[2] every_ms int pause until the next check
-- ARGV[3] at_once  int 1: ignore the pause after the last check
-- returns per child: parent, id, queue, ms since a child of the step was first missing or nil
-- flags allow-oom
-- uses queue

-- Adds the open children of one page of a wait to `picked`. Returns how many children it has read.
--
-- Checks take the pages in turn. They stay at a page while a child is missing, so that its time runs out.
local function pick_page(K, id, name, step, limit, picked)
  local missing_ms, work, earlier = step.missing and NOW - int_or_zero(step.missing) or false, 0, #picked
  local pages, page = math.max(int_or_zero(step.pages), 1), int_or_zero(step.checked) - (step.missing and 1 or 0)
  for _ = 1, pages do
    page = page % pages + 1
    local children = children_on_page(id, name, page) or {}
    for _, child in ipairs(children) do
      if read_step_value(id, 'open:' .. child[1]) and redis.call('HEXISTS', K.outbox, child[1]) == 0 then
        picked[#picked + 1] = { id, child[1], child[2], missing_ms }
      end
    end
    work = work + #children
    if #picked > earlier or work >= limit then
      break
    end
  end
  if step.pages then
    step.checked = page
    write_step(id, name, step)
  end
  return work
end

local function pick_children(K, A)
  local settings, limit, picked = read_meta(), tonumber(A.limit), {}
  if A.at_once ~= '1' and int_or_zero(settings.check_at) > NOW then
    return picked
  end
  local rank, work = int_or_zero(settings.check_rank), 0
  for _, id in ipairs(redis.call('ZRANGE', K.scheduled, text(rank), text(rank + limit - 1), 'REV')) do
    local _, waits, name = unpack(read_record(id, 'waits', 'step') or {})
    local step = waits == 'children' and name and read_step(id, name)
    rank, work = rank + 1, work + 1 + (step and pick_page(K, id, name, step, limit, picked) or 0)
    if work >= limit then
      break
    end
  end
  redis.call('HSET', K.meta, 'check_at', text(NOW + tonumber(A.every_ms)), 'check_rank',
    text(rank < redis.call('ZCARD', K.scheduled) and rank or 0))
  return picked
end
