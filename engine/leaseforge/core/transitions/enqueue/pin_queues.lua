-- pin_queues: remembers for a while to which queue each request went first
--
-- A full Redis stores no pin. It then refuses the job too.
--
-- keys guard
-- ARGV[1] ttl_ms int
-- ARGV[2...] request text | queue text
-- returns for each request its first queue
-- flags optional-writes
local function pin_queues(K, A)
  local reply = {}
  for i = 1, #A.request do
    local key = 'lf:{sys}:idem:' .. A.request[i]
    local first = redis.call('GET', key)
    if not first then
      redis.pcall('SET', key, A.queue[i], 'PX', A.ttl_ms)
    end
    reply[#reply + 1] = first or A.queue[i]
  end
  return reply
end
