-- audit_head: trail -> trail
--
-- Returns head and anchor of the audit trail, and the time. If the head is missing or behind the last entry,
-- it is taken from that entry, so that a damaged trail still accepts entries. Verification reports the damage
-- until the next entry signs the head again.
--
-- keys guard, entries, head
-- returns NOW, then sequence, mac, seal, anchor sequence, anchor mac, anchor seal; '' for missing values
-- flags no-writes
local function audit_head(K, A)
  local head = redis.call('HMGET', K.head, 'sequence', 'mac', 'seal', 'anchor_sequence', 'anchor_mac', 'anchor_seal')
  local last = redis.call('XREVRANGE', K.entries, '+', '-', 'COUNT', 1)[1]
  local newest = last and string.match(last[1], '^%d+')
  if newest and (tonumber(head[1]) or 0) < tonumber(newest) then
    head[1] = newest
    for i = 1, #last[2], 2 do
      head[2] = last[2][i] == 'mac' and last[2][i + 1] or head[2]
    end
  end
  local reply = { NOW }
  for i = 1, 6 do
    reply[#reply + 1] = head[i] or ''
  end
  return reply
end
