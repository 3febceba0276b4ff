-- enqueue_forwarded: (nothing) -> ready | scheduled
--
-- Stores jobs from an outbox like enqueue.lua, also when Redis is full: only forwarding frees the outbox.
-- A refused job is stored as a dead job.
--
-- keys guard, meta, counts, ready, running, scheduled, groups, types, wake
-- ARGV[1...] id text | type text | payload bytes | priority int32 | delay_ms int | extra msgpack map or empty
-- returns the same as enqueue
-- flags allow-oom
-- uses unstored_jobs
local function enqueue_forwarded(K, A)
  return enqueue_without_loss(K, A.rest)
end
