-- The note on the pause of a queue or a key: its start, user and reason, on three lines.
-- uses records

-- Returns the start of a pause or 0, and its reason. A stored note can be left from an earlier pause, so it
-- counts only if it names the `user` of the pause.
local function read_pause_note(note, user)
  local at, author, reason = string.match(note or '', '^(%d+)\n([^\n]*)\n(.*)$')
  if author ~= user then
    return 0, ''
  end
  return int_or_zero(at), reason
end

-- Returns the user and the note to store for the pause `new`, or nil if the pause `old` stays as it is. A second pause
-- keeps the start, and without a reason also the earlier reason and its user. An end of 0 means no end.
local function merge_pauses(old, new, may_shorten)
  local at, user, reason = NOW, new.user, new.reason
  if old and deadline_of(old.until_ms) > NOW then
    local old_end, new_end, old_reason = deadline_of(old.until_ms), deadline_of(new.until_ms), nil
    at, old_reason = read_pause_note(old.note, old.user)
    if reason == '' and old_reason ~= '' then
      user, reason = old.user, old_reason
    end
    if (old_end == new_end and reason == old_reason) or (may_shorten == '0' and old_end >= new_end) then
      return nil
    end
  end
  return user, text(at) .. '\n' .. user .. '\n' .. reason
end
