-- Keeps or deletes all keys of a job.
-- uses records, settings, index, streams

local function job_key_suffixes()
  return { '', ':in', ':out', ':log', ':history', ':corrupt', read_meta().steps and ':steps' }
end

-- Removes the expiry that trim.lua may have set, and lists the job again.
local function persist_job(id)
  if redis.call('HDEL', record_key(id), 'keep_until') == 1 and redis.call('PTTL', record_key(id)) >= 0 then
    index_kept_job(id, read_indexed(id), false)
    list_job(id)
    for _, suffix in ipairs(job_key_suffixes()) do
      redis.call('PERSIST', record_key(id) .. suffix)
    end
  end
end

local function delete_job_keys(ids)
  local keys, n, suffixes = {}, 0, job_key_suffixes()
  for _, id in ipairs(ids) do
    for i = 1, #suffixes do
      n = n + 1
      keys[n] = RECORDS .. id .. suffixes[i]
    end
  end
  if n > 0 then
    redis.call('UNLINK', unpack(keys))
  end
  -- A stream has its own expiry, so it is not among the suffixes.
  if read_meta().streams then
    for _, id in ipairs(ids) do
      redis.call('UNLINK', stream_key(id))
    end
  end
end

-- Deletes all keys, counts and index entries of the given jobs. The caller removes them from the queue's sets.
local function delete_jobs(ids)
  for _, id in ipairs(ids) do
    unlist_job(id)
  end
  delete_job_keys(ids)
end
