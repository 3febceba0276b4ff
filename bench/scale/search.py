"""Measures the first page and the count of typical searches."""

from dataclasses import dataclass
from statistics import median
from typing import Any

from bench.harness.measuring import Meter
from bench.harness.server import Bench
from leaseforge.features.search.counts import count_jobs
from leaseforge.features.search.find import find_jobs
from leaseforge.model.query import parse_query
from leaseforge.store.call import PIPELINE_CALLS, Pipeline, Plan
from leaseforge.store.sync_store import SyncStore

QUERIES = (
    "order:4711",
    "4711",
    "customer:acme",
    "customer:acme state:failed",
    "tag:tenant-3",
    "state:failed",
    "state:waiting",
    "state:failed type:type-3",
    "state:waiting type:rare",
)


@dataclass(frozen=True, slots=True)
class Row:
    """Medians of one search. `redis_ms` and `python_ms` are CPU time. `jobs` were listed or counted."""

    name: str
    jobs: int | None
    redis_ms: float
    python_ms: float
    total_ms: float
    round_trips: int

    def __str__(self) -> str:
        times = f"{self.redis_ms:10.1f}{self.python_ms:10.1f}{self.total_ms:10.1f}"
        return f"{self.name:36}{self.jobs!s:>8}{times}{self.round_trips:7}"


def measure_searches(bench: Bench, store: SyncStore) -> list[Row]:
    """Runs each query seven times on a server that `populate` has filled."""
    print(f"{'':36}{'jobs':>8}{'Redis ms':>10}{'Python ms':>10}{'total ms':>10}{'trips':>7}")
    rows = []
    for query in map(parse_query, QUERIES):
        for kind in ("find", "count"):
            runs = []
            for _ in range(7):
                meter = Meter(bench)
                result, trips = store.run(_with_round_trips(find_jobs(query) if kind == "find" else count_jobs(query)))
                runs.append(meter.stop(1))
            redis_us, python_us, seconds = (
                median(run[key] for run in runs) for key in ("redis_us", "python_us", "seconds")
            )
            jobs = len(result.items) if kind == "find" else result.total
            rows.append(Row(f"{kind} {query}", jobs, redis_us / 1000, python_us / 1000, seconds * 1000, trips))
            print(rows[-1], flush=True)
    return rows


def _with_round_trips(plan: Plan[Any]) -> Plan[tuple[Any, int]]:
    trips, reply = 0, None
    while True:
        try:
            step = plan.send(reply)
        except StopIteration as end:
            return end.value, trips
        trips += len(step.calls[::PIPELINE_CALLS]) if isinstance(step, Pipeline) else 1
        reply = yield step
