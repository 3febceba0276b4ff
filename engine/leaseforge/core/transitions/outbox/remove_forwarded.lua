-- remove_forwarded: removes follow-ups from the outbox after their own queue stored or refused them
--
-- A refusal is counted, and noted in the log of the parent job. A step that waits for the job gets it as the outcome.
-- Any other refused job is stored as a dead job in this queue.
--
-- keys guard, meta, counts, ready, running, scheduled, groups, types, wake, outbox
-- ARGV[1] forwarder    text name of the caller, whose turn ends: see read_outbox
-- ARGV[2] large_values int  1: the queue of a parent has had large values, so trim.lua may remove its children early
-- ARGV[3...] id text | parent text | refusal text or empty
-- returns size of the outbox
-- flags allow-oom
-- uses queue, outbox, unstored_jobs
local function remove_forwarded(K, A)
  if redis.call('HGET', K.meta, 'forwarder') == A.forwarder then
    redis.call('HDEL', K.meta, 'forwarder', 'forwarding_until')
  end
  if A.large_values == '1' then
    note_in_queue('large_values')
  end
  for i = 1, #A.id do
    local packed = redis.call('HGET', K.outbox, A.id[i])
    local entry = packed and read_entry(packed)
    -- A job can be moved again under its id, so a late caller must not remove the newer entry.
    if entry and (entry.kind ~= 'move' or entry.origin == A.parent[i]) then
      redis.call('HDEL', K.outbox, A.id[i])
      ignore_damage(redis.pcall('ZREM', order_key_of(entry), A.id[i]))
      if entry.batch then
        count_member(entry.batch, 'open', nil)
      end
      if entry.kind == 'move' then
        changed(A.id[i])
      elseif A.refusal[i] ~= '' then
        refuse_follow_up(A.parent[i], A.refusal[i])
        if entry.extra.reply_as then
          receive_reply(A.parent[i], A.id[i], failed_outcome('refused', 'refused', A.refusal[i]))
        else
          -- An ordered job would block its key in this queue.
          entry.extra.order = nil
          store_as_dead(K, entry.request, entry.extra, 'too_many_queues', entry.queue)
        end
      elseif entry.kind == 'follow_up' then
        count('forwarded')
      end
    end
  end
  return redis.call('HLEN', K.outbox)
end
