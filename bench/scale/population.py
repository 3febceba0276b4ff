"""Fills an installation with many queues, jobs in every state, and workers.

One script writes jobs with the fields and sets that the transitions would write, because a million transitions take
hours. Queues, running jobs and workers are created with normal calls.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from leaseforge.core.catalog.search_fields import publish_search_fields
from leaseforge.core.transitions.actions.queues import configure_queue
from leaseforge.core.transitions.claim.exchange import exchange_call
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.features.workers.model import ReportedJob, WorkerReport, WorkerState
from leaseforge.features.workers.registration import register_worker
from leaseforge.model.keys import queue_key
from leaseforge.model.steps import StepKind, Wait
from leaseforge.model.validation import new_job
from leaseforge.store.sync_store import SyncStore

CHUNK = 1000
RARE = 10_000
"""One job in 10,000 has the type, tag and creator `rare`."""
_LEASE_MS = 3_600_000
_SLOTS = 16
_SPAN_MS = 20 * 3_600_000
"""Jobs were created and finished evenly over the last 20 hours. Scheduled jobs are due within the next 20."""

_FILL = """
local PREFIX, state = string.sub(KEYS[1], 1, -6), ARGV[1]
local queue, first, count, now = tonumber(ARGV[2]), tonumber(ARGV[3]), tonumber(ARGV[4]), tonumber(ARGV[5])
local rare, payload, groups, step = tonumber(ARGV[6]), ARGV[7], tonumber(ARGV[8]), tonumber(ARGV[9])
local codes = { ready = 0, dead = 1, completed = 2, scheduled = 3, retrying = 4, cancelled = 5 }
local function text(n) return string.format('%.0f', n) end
local entries = {}
for number = first, first + count - 1 do
  local id = string.format('%08x-%04x-4000-8000-%012x', codes[state], queue, number)
  local key = PREFIX .. 'job:' .. id
  local is_rare = number % rare == 7
  local tag = is_rare and 'rare' or 'tenant-' .. number % 50
  local creator = is_rare and 'rare' or 'service-' .. number % 4
  local priority = number % 5
  local ended = now - 72000000 + number * step + queue
  local fields = { 'type', is_rare and 'rare' or 'type-' .. (number + queue) % 40,
    'created_at', text(ended - 60000),
    'tags', cjson.encode({ tag }), 'rev', '3', 'state', state,
    'created_by', creator }
  local function set(...)
    for _, word in ipairs({ ... }) do
      fields[#fields + 1] = word
    end
  end
  if priority > 0 then
    set('priority', text(priority))
  end
  local search = { 'order:' .. number * 200 + queue, number % 8 < 3 and 'customer:acme' or 'customer:' .. number % 100 }
  set('search', cjson.encode(search))
  for _, name in ipairs({ 'tag:' .. tag, 'tag:' .. search[1], 'tag:' .. search[2], 'creator:' .. creator }) do
    redis.call('ZADD', PREFIX .. 'index:' .. name, text(ended - 60000), id)
  end
  redis.call('HINCRBY', PREFIX .. 'type_counts', state .. ':' .. fields[2], 1)
  local score = text(ended)
  if state == 'ready' then
    score = text(-priority)
    set('seq', text(number), 'ready_at', text(ended))
    entries[#entries + 1] = score
    entries[#entries + 1] = string.format('%016.0f', number) .. id
  else
    if state == 'scheduled' then
      score = text(now + 3600000 + number * step + queue)
      set('scheduled_at', score)
    elseif state == 'retrying' then
      score = text(now + 600000 + number * step + queue)
      set('attempts', '1', 'failures', '1', 'error_kind', 'TimeoutError', 'error', 'the mail server did not answer')
    else
      set('seq', '1', 'ready_at', text(ended - 2000), 'token', '1.w', 'settled', '1.w', 'worker', 'w', 'attempts', '3',
        'started_at', text(ended - 1000), 'finished_at', score)
    end
    if state == 'dead' then
      local group = string.format('%016x', number % groups)
      local said = is_rare and 'no route to the moon' or 'user ' .. number .. ' not found'
      set('failures', '3', 'error_kind', 'ValueError', 'error', said, 'reason', 'attempts_exhausted', 'fp', group)
      for attempt = 1, 3 do
        redis.call('RPUSH', key .. ':history', cmsgpack.pack({ n = attempt, o = 'failed', w = 'w', f = '1',
          s = ended - 1000, e = ended, k = 'ValueError', m = said, t = string.rep('x', 200) }))
      end
      redis.call('ZADD', PREFIX .. 'index:error:' .. group, score, id)
      redis.call('HSET', PREFIX .. 'errors', group, score)
      redis.call('HSET', PREFIX .. 'error:' .. group, 'type', 'type-' .. number % 40, 'kind', 'ValueError',
        'message', said)
    end
    entries[#entries + 1] = score
    entries[#entries + 1] = id
  end
  redis.call('HSET', key, unpack(fields))
  redis.call('SET', key .. ':in', payload)
end
redis.call('ZADD', PREFIX .. state, unpack(entries))
redis.call('HINCRBY', PREFIX .. 'counts', 'enqueued', count)
if state == 'ready' then
  redis.call('HSET', PREFIX .. 'meta', 'seq', text(first + count))
end
"""


def _shares() -> Mapping[str, float]:
    return {"ready": 0.4, "dead": 0.2, "completed": 0.2, "scheduled": 0.1, "retrying": 0.08, "cancelled": 0.02}


@dataclass(frozen=True, slots=True)
class Population:
    """The number of jobs, queues and workers. `shares` are the parts of the jobs in each state.

    `running` and `groups` are the running jobs and the groups of dead jobs in each queue.
    """

    jobs: int = 1_000_000
    queues: int = 20
    workers: int = 20
    running: int = 100
    groups: int = 50
    shares: Mapping[str, float] = field(default_factory=_shares)

    def names(self) -> list[str]:
        """Returns the names of the queues."""
        return [f"queue-{number:03}" for number in range(self.queues)]


def job_id(number: int, *, queue: int = 0) -> str:
    """Returns the id of a dead job that `fill_queue` has written."""
    return f"{1:08x}-{queue:04x}-4000-8000-{number:012x}"


def fill_queue(raw: Any, queue: str, state: str, count: int, *, number: int = 0, groups: int = 50) -> None:
    """Adds jobs in one state to a queue. `number` is the number of the queue, which is part of the ids."""
    fill = raw.register_script(_FILL)
    now_ms = int(raw.time()[0]) * 1000
    payload = b'{"to":"ada@example.com"}' + b" " * 76
    for first in range(1, count + 1, CHUNK):
        size = min(CHUNK, count + 1 - first)
        args = [state, number, first, size, now_ms, RARE, payload, groups, _SPAN_MS // count]
        fill(keys=[queue_key(queue, "guard")], args=args)


def populate(store: SyncStore, raw: Any, population: Population) -> None:
    """Fills an empty server. Every tenth queue also gets jobs that wait at a step."""
    store.run(publish_search_fields({"type-0": ["order", "customer"]}))
    for number, queue in enumerate(population.names()):
        if number % 10 == 0:
            _suspend_jobs(store, queue, population.jobs // population.queues // 50)
        _run_jobs(store, queue, population.running)
        store.run(configure_queue(queue, {"keep": 10_000_000, "dead_keep": 10_000_000}))
        for state, share in population.shares.items():
            count = round(population.jobs * share / population.queues)
            fill_queue(raw, queue, state, count, number=number, groups=population.groups)
    for number in range(population.workers):
        register_busy_worker(store, number, population.names())


def register_busy_worker(store: SyncStore, number: int, queues: list[str]) -> None:
    """Registers a worker for an hour. It serves up to four of the queues and uses all its slots."""
    served = tuple(queues[(4 * number + further) % len(queues)] for further in range(min(4, len(queues))))
    running = tuple(
        ReportedJob(
            id=f"{slot:08x}-0000-4000-8000-{number:012x}",
            queue=served[slot % len(served)],
            type=f"type-{slot}",
            fence=slot,
            started_ms=1_796_000_000_000,
        )
        for slot in range(_SLOTS)
    )
    report = WorkerReport(
        id=f"host-{number:03}",
        host=f"host-{number:03}",
        pid=1000 + number,
        version="1",
        queues=served,
        types=tuple(f"type-{kind}" for kind in range(40)),
        slots=_SLOTS,
        state=WorkerState.RUNNING,
        rss_bytes=80_000_000,
        started_ms=1_796_000_000_000,
        ttl_ms=_LEASE_MS,
        running_count=_SLOTS,
        running=running,
    )
    store.run(register_worker(report))


def _run_jobs(store: SyncStore, queue: str, count: int) -> None:
    """Creates the queue and claims jobs for an hour."""
    store.run(enqueue_jobs([new_job("type-0", queue=queue) for _ in range(max(1, count))]))
    for number, left in enumerate(range(count, 0, -100), 1):
        want = min(100, left)
        store.run(exchange_call(queue, run_id="w", number=number, lease_ms=_LEASE_MS, want=want, settlements=[]))


def _suspend_jobs(store: SyncStore, queue: str, count: int) -> None:
    """Adds up to 100 jobs of three types that wait for a signal."""
    jobs = [new_job(f"workflow-{number % 3}", queue=queue) for number in range(min(max(count, 1), 100))]
    store.run(enqueue_jobs(jobs))
    exchange = partial(exchange_call, queue, run_id="steps", lease_ms=_LEASE_MS)
    claims = store.run(exchange(number=1, want=len(jobs), settlements=[])).claimed
    wait = Wait(StepKind.SIGNAL, "paid", _SPAN_MS)
    settlements = [Settlement(claim.id, claim.token, Outcome.SUSPEND, wait=wait) for claim in claims]
    store.run(exchange(number=2, want=0, settlements=settlements))
