"""Measures the Lua scripts of the engine on one queue with many ready and dead jobs."""

import random
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from bench.harness.measuring import Meter, SlowLog, percentile
from bench.harness.server import Bench
from bench.scale.population import fill_queue, job_id, register_busy_worker
from leaseforge.core.queries.error_groups import list_error_groups
from leaseforge.core.queries.jobs import get_job, get_job_log, list_jobs
from leaseforge.core.queries.queues import get_queue, list_queue_names, list_queues
from leaseforge.core.transitions.actions.queues import configure_queue, purge_queue
from leaseforge.core.transitions.claim.exchange import ExchangeResult, exchange_call
from leaseforge.core.transitions.enqueue.calls import enqueue_job, enqueue_jobs
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.core.transitions.sweep.calls import sweep_call
from leaseforge.features.search.find import find_jobs
from leaseforge.features.statistics.history import BucketSize, get_throughput, get_type_statistics, roll_up_call
from leaseforge.features.workers.queries import list_all_workers, list_workers
from leaseforge.model.keys import queue_key
from leaseforge.model.query import parse_query
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from leaseforge.store.call import Plan
from leaseforge.store.sync_store import SyncStore

QUEUE = "scale"

_EXPIRE = """
local ids = redis.call('ZRANGE', KEYS[1], 0, -1)
for at = 1, #ids, 1000 do
  local entries = {}
  for i = at, math.min(#ids, at + 999) do
    entries[#entries + 1] = ARGV[1]
    entries[#entries + 1] = ids[i]
  end
  redis.call('ZADD', KEYS[1], unpack(entries))
end
return #ids
"""

_STATISTICS = """
local PREFIX, last = string.sub(KEYS[1], 1, -6), tonumber(ARGV[1])
for bucket = last - tonumber(ARGV[2]) + 1, last - tonumber(ARGV[3]) do
  local key = PREFIX .. 'stats:10:' .. string.format('%.0f', bucket)
  local fields = { 'enqueued', '50', 'claimed', '50', 'completed', '40', 'failed', '9', 'retried', '5', 'dead', '4' }
  for kind = 0, 99 do
    for class = 2, 9 do
      fields[#fields + 1] = 'wait:' .. class .. ':type-' .. kind
      fields[#fields + 1] = '3'
      fields[#fields + 1] = 'run:' .. class .. ':type-' .. kind
      fields[#fields + 1] = '2'
    end
    fields[#fields + 1] = 'completed:type-' .. kind
    fields[#fields + 1] = '4'
  end
  redis.call('HSET', key, unpack(fields))
  redis.call('PEXPIRE', key, 7200000)
end
"""


@dataclass(frozen=True, slots=True)
class Row:
    """One step of the scenario. `cpu_ms` is the CPU time of the server per script.

    The other times are in ms: of each script inside the server or, for a read, of the whole call.
    """

    name: str
    seconds: float
    calls: int
    cpu_ms: float
    p50_ms: float
    p99_ms: float
    max_ms: float

    def __str__(self) -> str:
        return (
            f"{self.name:46}{self.seconds:8.1f}{self.calls:8}{self.cpu_ms:8.2f}"
            f"{self.p50_ms:8.1f}{self.p99_ms:8.1f}{self.max_ms:8.1f}"
        )


HEADING = f"{'':46}{'seconds':>8}{'calls':>8}{'cpu ms':>8}{'p50':>8}{'p99':>8}{'max':>8}"


class Scenario:
    """Runs every kind of script once and checks the counts on the way. `rows` has the results."""

    def __init__(self, bench: Bench, store: SyncStore, jobs: int) -> None:
        self.bench = bench
        self.store = store
        self.raw: Any = bench.raw
        self.jobs = jobs
        self.page = max(2, jobs // 200)
        self.queues = min(100, jobs // 500)
        self.workers = min(1000, jobs // 100)
        self.rows: list[Row] = []
        self._exchanges = 0

    def run(self) -> Sequence[Row]:
        """Runs all steps. `jobs` ready and as many dead jobs are in the queue at the start."""
        print(HEADING, flush=True)
        self._load()
        self._read()
        self._exchange_jobs()
        self._recover()
        self._trim()
        self._roll_up()
        self._enqueue()
        self._purge()
        return self.rows

    @contextmanager
    def _measured(self, name: str) -> Iterator[None]:
        """Measures the scripts that run in the block."""
        log, meter = SlowLog(self.raw), Meter(self.bench)
        yield
        figures = meter.stop(1)
        slow = [duration for duration, command in log.read() if command.upper().startswith("EVALSHA")]
        # Scripts that take less than 1 ms are not in the log.
        self._add(name, figures, [0.0] * (int(figures["scripts"]) - len(slow)) + slow)

    def _time(self, name: str, plan: Callable[[], Plan[Any]], *, times: int = 40) -> None:
        """Measures a read."""
        meter, durations = Meter(self.bench), []
        for _ in range(times):
            started = time.perf_counter()
            self.store.run(plan())
            durations.append((time.perf_counter() - started) * 1000)
        self._add(f"read: {name}", meter.stop(1), durations)

    def _add(self, name: str, figures: dict[str, float], durations: Sequence[float]) -> None:
        calls = int(figures["scripts"])
        p50, p99, longest = (percentile(durations or [0.0], percent) for percent in (50, 99, 100))
        cpu_ms = figures["redis_us"] / 1000 / max(1, calls)
        self.rows.append(Row(name, figures["seconds"], calls, cpu_ms, p50, p99, longest))
        print(self.rows[-1], flush=True)

    def _count(self, state: JobState) -> int:
        return self.store.run(get_queue(QUEUE)).counts[state]

    def _exchange(self, want: int, settlements: Sequence[Settlement] = ()) -> ExchangeResult:
        self._exchanges += 1
        call = exchange_call(
            QUEUE, run_id="w1", number=self._exchanges, lease_ms=60_000, want=want, settlements=settlements
        )
        return self.store.run(call)

    def _load(self) -> None:
        with self._measured(f"load {self.jobs:,} ready and {self.jobs:,} dead jobs"):
            self.store.run(enqueue_job(new_job("first", queue=QUEUE)))
            self.store.run(configure_queue(QUEUE, {"dead_keep": 10_000_000}))
            for state in ("ready", "dead"):
                fill_queue(self.raw, QUEUE, state, self.jobs, groups=1000)
            self._load_statistics()
            for number in range(self.queues):
                self.store.run(enqueue_job(new_job("work", queue=f"q{number}")))
            for number in range(self.workers):
                register_busy_worker(self.store, number, [QUEUE])
        memory = self.raw.info("memory")["used_memory"]
        print(f"  {memory / 2**20:,.0f} MiB, {memory / (2 * self.jobs):.0f} bytes a job")
        assert (self._count(JobState.READY), self._count(JobState.DEAD)) == (self.jobs + 1, self.jobs)

    def _load_statistics(self) -> None:
        """Writes statistics of 100 job types for the last two hours."""
        last = int(self.raw.time()[0]) // 10 - 1
        for first in range(0, 720, 20):
            self.raw.eval(_STATISTICS, 1, queue_key(QUEUE, "guard"), last, 720 - first, 700 - first)

    def _read(self) -> None:
        """Measures the reads of an operator's pages: the first page of a list, and one in the middle."""
        far = (self.page - 1) * 100
        some_id = job_id(self.jobs // 2)
        group = self.store.run(list_error_groups(QUEUE)).items[0]
        reads: dict[str, Callable[[], Plan[Any]]] = {
            "queue": lambda: get_queue(QUEUE),
            f"all {self.queues + 1} queues": list_queues,
            "queue names": list_queue_names,
            "ready, page 1": lambda: list_jobs(QUEUE, JobState.READY, limit=100),
            f"ready, page {self.page:,}": lambda: list_jobs(QUEUE, JobState.READY, offset=far, limit=100),
            "dead, page 1": lambda: list_jobs(QUEUE, JobState.DEAD, limit=100),
            f"dead, page {self.page:,}": lambda: list_jobs(QUEUE, JobState.DEAD, offset=far, limit=100),
            "search of everything, page 1": lambda: find_jobs(parse_query(""), limit=100),
            "search that looks at 5,000 jobs in vain": lambda: find_jobs(parse_query("error:none")),
            "dead groups (1,000), page 1": lambda: list_error_groups(QUEUE),
            "a group, page 1": lambda: find_jobs(parse_query(f"queue:{QUEUE} group:{group.key}"), limit=100),
            "one job by its id alone": lambda: get_job(some_id),
            "its log": lambda: get_job_log(QUEUE, some_id),
            f"workers ({self.workers:,}), page of 100": lambda: list_workers(limit=100),
            f"workers, all {self.workers:,}": list_all_workers,
            "throughput of the queue, 15 min": lambda: get_throughput(seconds=900, queue=QUEUE),
            "throughput of the queue, 2 h": lambda: get_throughput(
                seconds=7200, step=BucketSize.TEN_SECONDS, queue=QUEUE
            ),
            "throughput of all, 24 h": lambda: get_throughput(seconds=86_400),
            "type statistics, 2 min": lambda: get_type_statistics(QUEUE, seconds=120),
        }
        for name, plan in reads.items():
            self._time(name, plan)

    def _exchange_jobs(self) -> None:
        """Settles the jobs of each exchange with the next one, with all outcomes."""
        for want, rounds in ((16, 100), (200, 50)):
            with self._measured(f"exchanges of {want}"):
                for _ in range(min(rounds, self.jobs // 4 // want)):
                    claimed = self._exchange(want).claimed
                    self._exchange(0, [_settlement(job.id, job.token) for job in claimed])

    def _recover(self) -> None:
        expired = min(10_000, self.jobs // 5)
        while self.raw.zcard(queue_key(QUEUE, "running")) < expired:
            self._exchange(200)
        expired = int(self.raw.eval(_EXPIRE, 1, queue_key(QUEUE, "running"), (int(self.raw.time()[0]) - 1) * 1000))
        recovered = 0
        with self._measured(f"sweep of {expired:,} expired leases"):
            while True:
                result = self.store.run(sweep_call(QUEUE))
                recovered += result.recovered
                if not result.full:
                    break
        assert recovered == expired
        assert self._count(JobState.RUNNING) == 0

    def _trim(self) -> None:
        trimmed = self.jobs // 10
        left = self._count(JobState.DEAD) - trimmed
        self.store.run(configure_queue(QUEUE, {"dead_keep": left}))
        with self._measured(f"trim of {trimmed:,} dead jobs"):
            while self.store.run(sweep_call(QUEUE)).full:
                pass
        assert self._count(JobState.DEAD) == left

    def _roll_up(self) -> None:
        """Rolls up the statistics of two hours, as after an outage of all workers."""
        self._load_statistics()
        self.raw.hdel(queue_key(QUEUE, "meta"), "rolled")
        with self._measured("roll-up of 720 buckets with 100 types"):
            while self.store.run(roll_up_call(QUEUE)):
                pass
        self._time("type statistics, 1 h", lambda: get_type_statistics(QUEUE, seconds=3600))

    def _enqueue(self) -> None:
        for count, rounds in ((100, 50), (1000, 20)):
            with self._measured(f"{rounds} bulks of {count:,}"):
                for bulk in range(rounds):
                    jobs = [
                        new_job(
                            "work",
                            b"x" * 100,
                            queue=QUEUE,
                            priority=random.randrange(4),
                            idempotency_key=f"{count}-{bulk}-{number}",
                        )
                        for number in range(count)
                    ]
                    self.store.run(enqueue_jobs(jobs))

    def _purge(self) -> None:
        queue = self.store.run(get_queue(QUEUE))
        with self._measured(f"purge of {queue.counts[JobState.READY]:,} ready jobs"):
            purged = self.store.run(purge_queue(QUEUE, sequence=queue.sequence, as_of_ms=queue.as_of_ms))
        assert purged.removed == queue.counts[JobState.READY]
        assert self._count(JobState.READY) == 0


def _settlement(job_id: str, token: str) -> Settlement:
    outcome = random.choice((Outcome.COMPLETE, Outcome.COMPLETE, Outcome.FAIL, Outcome.RELEASE))
    return Settlement(
        job_id,
        token,
        outcome,
        result=b"r" * 100,
        error_kind="ValueError",
        error_message=f"user {random.randrange(1000)} not found",
        traceback="t" * 2000,
        delay_ms=3_600_000,
        max_attempts=random.choice((1, 3)),
        job_type="work",
    )
