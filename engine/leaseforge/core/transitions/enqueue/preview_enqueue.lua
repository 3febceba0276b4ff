-- preview_enqueue: answers as enqueue would for the last of the jobs, and stores no job
--
-- It reserves the id of a job that could get a duplicate before the commit: see enqueue/lib/reserved_ids.lua.
-- Without allow-oom, so that Redis refuses it whenever it would refuse to store a job.
--
-- keys guard
-- ARGV[1...] id text | type text | payload bytes | priority int32 | delay_ms int | extra msgpack map or empty
-- returns the same as enqueue for that job alone
-- uses queue, admission
local function preview_enqueue(K, A)
  local seen_in_call, answer, id = {}, nil, nil
  for i = 1, #A.id do
    local extra = A.extra[i] == '' and NO_FIELDS or cmsgpack.unpack(A.extra[i])
    answer, id = find_duplicate(A.id[i], A.type[i], A.payload[i], extra, seen_in_call)
    if answer == 'created' then
      seen_in_call[id] = true
      if extra.shared_id then
        reserve_shared_id(id, extra)
      end
    end
  end
  if answer == 'created' and read_meta().journal and is_journal_full() then
    return { 'journal_full' }
  end
  return { 0, NOW, { 1, answer, id } }
end
