-- receive_replies: stores the outcomes of children that ended in another queue
--
-- Safe to repeat. A check may send two other words in place of an outcome: `missing` notes in the wait since when a
-- child is missing, and `open` removes that note.
--
-- keys guard
-- ARGV[1...] parent text | child text | outcome bytes | changed_types text or empty
-- returns 1 if the queue has had large values
-- flags allow-oom
-- uses queue, steps
local function note_missing(id, child, is_missing)
  local name = read_step_value(id, 'open:' .. child)
  local step = name and read_step(id, name)
  if step and is_missing == (not step.missing) then
    step.missing = is_missing and NOW or nil
    write_step(id, name, step)
  end
end

local function receive_replies(K, A)
  for i = 1, #A.parent do
    if A.outcome[i] == 'missing' or A.outcome[i] == 'open' then
      note_missing(A.parent[i], A.child[i], A.outcome[i] == 'missing')
    else
      receive_reply(A.parent[i], A.child[i], A.outcome[i], A.changed_types[i] ~= '' and A.changed_types[i])
    end
  end
  return read_meta().large_values and 1 or 0
end
