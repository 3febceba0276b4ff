-- A draft is the operation behind a dialog of the console, until it runs. Its user may have left the dialog.

local function is_draft(state, flag)
  return flag == '1' and (state == 'collecting' or state == 'ready')
end
