-- Shared by the scripts that check a credential. The arguments are fields of an account, false if missing.
local function has_ended(ends_at)
  return (tonumber(ends_at) or math.huge) <= NOW
end

local function is_blocked(disabled, ends_at)
  return disabled == '1' or has_ended(ends_at)
end
