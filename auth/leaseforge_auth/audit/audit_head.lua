-- audit_head: trail -> trail
--
-- Returns head and anchor of the audit trail, and the time. If the head is missing, it is taken from the
-- last entry, so that a damaged trail still accepts entries. Verification then reports the damage.
--
-- keys guard, entries, head
-- returns NOW, then sequence, mac, seal, anchor sequence, anchor mac, anchor seal; '' for missing values
-- flags no-writes
local function audit_head(K, A)
  local head = redis.call('HMGET', K.head, 'sequence', 'mac', 'seal', 'anchor_sequence', 'anchor_mac', 'anchor_seal')
  if not head[1] then
    local last = redis.call('XREVRANGE', K.entries, '+', '-', 'COUNT', 1)[1]
    if last then
      head[1] = string.match(last[1], '^%d+')
      for i = 1, #last[2], 2 do
        head[2] = last[2][i] == 'mac' and last[2][i + 1] or head[2]
      end
    end
  end
  local reply = { NOW }
  for i = 1, 6 do
    reply[#reply + 1] = head[i] or ''
  end
  return reply
end
