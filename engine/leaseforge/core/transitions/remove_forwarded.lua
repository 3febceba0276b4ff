-- remove_forwarded: removes follow-ups from the outbox after their own queue stored or refused them
--
-- A refusal is counted, and noted in the log of the parent job. A step that waits for the job gets it as the outcome.
--
-- keys guard, counts, outbox
-- ARGV[1...] id text | parent text | refusal text or empty
-- returns number of follow-ups removed
-- flags allow-oom
-- uses queue, outbox
local function remove_forwarded(K, A)
  local left = 0
  for i = 1, #A, 3 do
    local entry = redis.call('HGET', K.outbox, A[i])
    local is_move = entry and string.sub(entry, 5, 9) == 'move:'
    -- A job can be moved again under its id, so a late caller must not remove the newer entry.
    if entry and (not is_move or struct.unpack('>I4c0', entry) == A[i + 1]) then
      local batch = batch_of_outgoing(entry)
      redis.call('HDEL', K.outbox, A[i])
      ignore_damage(redis.pcall('ZREM', outbox_order_key(entry), A[i]))
      if batch then
        count_member(batch, 'open', A[i + 2] ~= '' and 'removed' or nil)
      end
      left = left + 1
      if is_move then
        changed(A[i])
      elseif A[i + 2] ~= '' then
        refuse_follow_up(A[i + 1], A[i + 2])
        receive_reply(A[i + 1], A[i], failed_outcome('refused', 'refused', A[i + 2]))
      elseif A[i + 1] ~= 'reply:' and A[i + 1] ~= 'cancel:' then
        count('forwarded')
      end
    end
  end
  return left
end
