-- Keys take turns: see docs/guides/fairness.md. A turn changes only the sequence with which a job enters `ready`.
-- A new key joins the next turn and turns never go back, so neither new keys nor a returning job can starve others.
--
-- A held job that returns can take a new turn. Newer jobs of its key may then stand before it in `ready`. So the key
-- lists its returned jobs, and a claim holds the newer ones.
-- uses records, order

-- priority -> place of the turn that workers are claiming
local current_turns

local MAX_TURN_PRIORITIES = 10000
local KEEP_TURNS_MS = 86400000

-- Returns the turn that workers are claiming at one priority, and stores it. Without ready jobs it is `last_seq`.
local function current_turn(K, score, last_seq)
  current_turns = current_turns or {}
  if not current_turns[score] then
    local turns, first = PREFIX .. 'turns', redis.call('ZRANGE', K.ready, score, score, 'BYSCORE', 'LIMIT', 0, 1)[1]
    -- The turn never goes back when a job returns to its old place. A new flood would then pass all other keys.
    current_turns[score] = math.max(first and int_or_zero(string.sub(first, 1, SEQ_DIGITS)) or last_seq,
      int_or_zero(redis.pcall('ZSCORE', turns, score)))
    ignore_damage(redis.pcall('ZREMRANGEBYRANK', turns, 0, -MAX_TURN_PRIORITIES - 1))
    ignore_damage(redis.pcall('ZADD', turns, text(current_turns[score]), score))
    redis.call('PEXPIRE', turns, KEEP_TURNS_MS)
  end
  return current_turns[score]
end

-- Returns the place in `ready` for a job that arrives with the sequence `seq`: the next turn that its key has not used,
-- and never above `seq`. For a day after the last job with a key, all jobs without one count as one key.
local function take_turn(K, meta, id, seq, priority, key)
  if key and meta.keyed_at ~= NOW_TEXT then
    meta.keyed_at, meta.turns_from = NOW_TEXT, meta.turns_from or text(seq - 1)
    redis.call('HSET', K.meta, 'keyed_at', NOW_TEXT, 'turns_from', meta.turns_from)
  elseif meta.turns_from and NOW - int_or_zero(meta.keyed_at) > KEEP_TURNS_MS then
    meta.turns_from = nil
    redis.call('HDEL', K.meta, 'keyed_at', 'turns_from')
  end
  if not meta.turns_from then
    return seq
  end
  local turns, score = PREFIX .. 'turns', ready_score(priority)
  local turn = current_turn(K, score, seq - 1)
  local name = score .. ':' .. (key or '')
  local last = math.max(int_or_zero(redis.pcall('ZSCORE', turns, name)), key and 0 or int_or_zero(meta.turns_from))
  local place = math.min(seq, math.max(turn, last) + 1)
  ignore_damage(redis.pcall('ZADD', turns, text(place), name))
  if place < seq then
    redis.call('HSET', record_key(id), 'arrival', text(seq))
  end
  return place
end

-- Like `take_turn`, for a job that becomes ready again. `job` has the record's `priority`, `key` and `order`.
-- The first job of a line takes the next turn. Its key's last turn belongs to the jobs that wait for it.
-- So it counts its turns under a second name, which no key can have.
local function take_turn_again(K, meta, id, seq, job)
  local is_first = job.key and job.order and is_ahead_of_line(id, job.key, job.order)
  return take_turn(K, meta, id, seq, job.priority, is_first and job.key .. '\n' or job.key)
end

-- Returns the sequence at which a job became ready, from the fields of its record. A new turn does not change it.
local function arrival_of(seq, arrival, new_turn)
  return math.max(seq ~= new_turn and int_or_zero(seq) or 0, int_or_zero(arrival))
end

-- Returns the highest place that a new turn has had.
local function last_new_turn()
  return int_or_zero(redis.pcall('ZSCORE', PREFIX .. 'turns', 'new'))
end

-- Returns a new member of `ready` for a held job. At their old places, all held jobs of its key would run before the
-- jobs of other keys. They take turns under a name that no key can have, and later jobs of the key go behind them.
-- The job keeps its `arrival`, because a purge may have counted it.
local function take_new_turn(K, meta, id, priority, key)
  local arrival = arrival_of(unpack(read_record(id, 'seq', 'arrival', 'new_turn'), 2))
  local place = take_turn(K, meta, id, redis.call('HINCRBY', K.meta, 'seq', 1), priority, key .. '\n')
  local seq = text(place)
  ignore_damage(redis.pcall('ZADD', PREFIX .. 'turns', 'GT', seq, ready_score(priority) .. ':' .. key, seq, 'new'))
  redis.call('HSET', record_key(id), 'seq', seq, 'new_turn', seq, 'arrival', text(arrival))
  return ready_member(place, id)
end

-- Has the same members and scores as `held:<key>` had. For its name, see `line_key`.
local function returned_key(key)
  return PREFIX .. 'slots:' .. key .. '\nreturned'
end

-- Returns whether the job was listed as returned.
local function unlist_returned(key, id, held_seq)
  return held_seq and redis.pcall('ZREM', returned_key(key), ready_member(held_seq, id)) == 1
end

local MAX_STALE_ENTRIES = 100

-- Returns whether returned jobs of a key wait in `ready`. It removes the entries of jobs that have left.
local function has_returned(K, key)
  for _ = 1, MAX_STALE_ENTRIES do
    local entry, score = unpack(ignore_damage(redis.pcall('ZRANGE', returned_key(key), 0, 0, 'WITHSCORES')))
    if not entry then
      return false
    end
    local _, seq, new_turn = unpack(read_record(entry_id(entry), 'seq', 'new_turn') or {})
    if seq and seq == new_turn and redis.call('ZSCORE', K.ready, ready_member(seq, entry_id(entry))) == score then
      return true
    end
    redis.call('ZREM', returned_key(key), entry)
  end
  redis.call('UNLINK', returned_key(key))
  return false
end
