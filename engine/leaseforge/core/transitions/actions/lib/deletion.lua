-- Deleted jobs stay in `deleted` for a day, so that restore.lua can bring them back.
-- uses memory, error_messages
local KEEP_DELETED_MS = 86400000
local HIGH_MEMORY_SHARE = 0.8

-- Returns whether this server uses most of `maxmemory`. Deleting must then free memory at once.
local function is_memory_high()
  return memory_above(HIGH_MEMORY_SHARE) ~= nil
end

-- Moves a job to `deleted`, or erases it. Returns whether it can be restored.
local function discard(job, action_id, user, erase)
  if erase == '1' or is_memory_high() then
    leave_state(job, 'deleted')
    delete_jobs({ job.id })
    erase_messages(job.id, job.fp)
    changed(job.id)
    return false
  end
  local fields = { was = job.state, deleted_at = NOW_TEXT, deleted_by = user, last_op = action_id,
    keep_until = job.keep_until }
  if job.state == 'running' then
    -- It has no lease, so it can only return as a ready job.
    fields.was, fields.token = 'ready', false
  end
  change_state(job, 'deleted', fields)
  return true
end

-- Erases what is left of a job whose record cannot be read. The caller removes it from the set that named it.
local function erase_unreadable(id)
  delete_job_keys({ id })
  erase_messages(id)
  changed(id)
end
