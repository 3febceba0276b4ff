-- receive_replies: stores the outcomes of children that ended in another queue
--
-- Only the first outcome of a child counts, so the call is safe to repeat.
--
-- keys guard
-- ARGV[1...] parent text | child text | outcome bytes
-- returns ok
-- flags allow-oom
-- uses queue, steps
local function receive_replies(K, A)
  for i = 1, #A, 3 do
    receive_reply(A[i], A[i + 1], A[i + 2])
  end
  return 'ok'
end
