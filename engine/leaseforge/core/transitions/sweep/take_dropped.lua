-- take_dropped: returns what a queue has dropped for lack of memory since the last report
--
-- The caller logs it. All callers together get one report a minute at most. A lost reply loses that
-- report, but the statistics keep its numbers.
--
-- keys guard, meta
-- returns number of dropped details and of completed jobs that were removed early, or nothing
-- flags allow-oom
-- uses queue

local DROPPED_REPORT_INTERVAL_MS = 60000

local function take_dropped(K, A)
  local details, completed = read_meta().details_dropped, read_meta().trimmed_early
  if not (details or completed)
    or NOW - (stored_time(read_meta().dropped_reported_at) or 0) < DROPPED_REPORT_INTERVAL_MS then
    return {}
  end
  redis.call('HDEL', K.meta, 'details_dropped', 'trimmed_early')
  redis.call('HSET', K.meta, 'dropped_reported_at', NOW_TEXT)
  return { int_or_zero(details), int_or_zero(completed) }
end
