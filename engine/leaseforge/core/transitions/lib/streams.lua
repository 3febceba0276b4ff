-- Ends or removes the stream of a job. features/streams writes and reads it.
--
-- `stream` in a record is the position of the job's last event: a fencing number, a dash, and the event's number in that
-- attempt. Without this field no script reads the key, so a reused id never shows the values of another job.
-- uses records

local KEEP_ENDED_STREAM_MS = '600000'

local function stream_key(id)
  return RECORDS .. id .. ':stream'
end

-- Call it when a job with a stream ends.
local function expire_stream(id)
  redis.call('PEXPIRE', stream_key(id), KEEP_ENDED_STREAM_MS, 'LT')
end

-- Removes the values of a job that starts over. Its readers get a gap. If it keeps steps or parts, whose values will not
-- come again, later readers get one too.
local function discard_stream(job)
  if not job.stream then
    return
  end
  redis.call('UNLINK', stream_key(job.id))
  local fence, number = string.match(job.stream, '^(%d+)-(%d+)$')
  if fence and (job.step or job.parts) then
    redis.call('HSET', record_key(job.id), 'stream', fence .. '-' .. plus_one(number))
  else
    redis.call('HDEL', record_key(job.id), 'stream', 'stream_bytes')
  end
end
