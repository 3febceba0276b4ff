"""Metrics of one worker process.

The server reports the metrics of the whole installation, because several workers would count them twice.
"""

import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from leaseforge.observability.heartbeats import LoopHeartbeats
from leaseforge.observability.metrics import (
    CALL_BOUNDS_S,
    RUN_BOUNDS_S,
    WAIT_BOUNDS_S,
    Histogram,
    HistogramByLabel,
    counter,
    gauge,
    histogram,
    process_metrics,
    render_metrics,
)
from leaseforge_worker.monitoring.attempts import AttemptCounter

CALLS = {
    "claim": "Calls to Redis that claimed jobs; a call that also stored outcomes counts in both",
    "ack": "Calls to Redis that stored the outcomes of attempts; a call that also claimed jobs counts in both",
    "heartbeat": "Calls to Redis that renewed leases",
    "sweep": "Calls to Redis that recovered jobs and made due jobs ready",
    "forward": "Calls to Redis that moved follow-up jobs to other queues",
    "progress": "Calls to Redis that stored progress and log lines",
    "step": "Calls to Redis that loaded or stored steps",
}


@dataclass(slots=True)
class WorkerMetrics:
    """Counts since the start of the process. Each is written by one thread and can be read by any."""

    types: frozenset[str] = frozenset()
    """The known job types. Other types are not counted one by one, because their number has no limit."""
    handlers: HistogramByLabel = field(init=False)
    attempts: AttemptCounter = field(init=False)
    waits: HistogramByLabel = field(default_factory=lambda: HistogramByLabel(WAIT_BOUNDS_S))
    """Time from ready to the start of the handler, by queue. Compares the clocks of Redis and this machine."""
    calls: dict[str, Histogram] = field(default_factory=dict)
    claimed: int = 0
    settled: dict[str, int] = field(default_factory=dict)
    fenced: int = 0
    """Settlements and renewals that were refused because another claim has the job."""
    given_back: int = 0
    saved_steps: int = 0
    longest_gap_s: float = 0.0
    pending_since: dict[int, int | None] = field(default_factory=dict)
    """For each database: the Unix time of the oldest row that its relay could not send."""

    def __post_init__(self) -> None:
        self.handlers = HistogramByLabel(RUN_BOUNDS_S, known=self.types)
        self.attempts = AttemptCounter(self.types)

    def ran(self, type: str, seconds: float) -> None:
        """Records the run time of a handler."""
        self.handlers.add(type, seconds)

    def waited(self, queue: str, seconds: float) -> None:
        """Records how long a job was ready before its handler started."""
        self.waits.add(queue, seconds if seconds > 0 else 0.0)

    def called(self, name: str, seconds: float) -> None:
        """Records the duration of a call to Redis. `name` is a key of CALLS."""
        durations = self.calls.get(name)
        if durations is None:
            durations = self.calls.setdefault(name, Histogram(CALL_BOUNDS_S))
        durations.add(seconds)

    def ended(self, state: str, jobs: int = 1) -> None:
        """Counts accepted settlements by the new state of their jobs."""
        self.settled[state] = self.settled.get(state, 0) + jobs


@dataclass(frozen=True, slots=True)
class Gauges:
    """The current state of a worker."""

    slots: int
    degraded: bool
    lease_s: float
    running: int = 0
    buffered: int = 0
    claimed: int = 0
    abandoned: int = 0
    child_processes: int = 0
    queues: tuple[str, ...] = ()


class Exposition:
    """Writes the metrics of a worker in the Prometheus text format."""

    def __init__(self, metrics: WorkerMetrics, heartbeats: LoopHeartbeats, gauges: Callable[[], Gauges]) -> None:
        self._metrics = metrics
        self._heartbeats = heartbeats
        self._gauges = gauges

    def text(self) -> bytes:
        """The page for a scrape."""
        return render_metrics(self.collect())

    def collect(self) -> Iterator[Metric]:
        """All metric families, read now."""
        yield from process_metrics(self._heartbeats)
        yield from _now(self._gauges())
        yield from _since_start(self._metrics)


def _now(now: Gauges) -> Iterator[Metric]:
    yield gauge("leaseforge_worker_slots", "Jobs this process can run at once", now.slots)
    yield gauge("leaseforge_active_workers", "Slots of this process that run a job now", now.running)
    yield gauge("leaseforge_worker_buffered_jobs", "Jobs claimed ahead that wait for a slot", now.buffered)
    yield gauge("leaseforge_worker_held_jobs", "Claimed jobs whose outcome Redis has not stored yet", now.claimed)
    yield gauge("leaseforge_worker_abandoned_attempts", "Abandoned attempts that still run", now.abandoned)
    yield gauge("leaseforge_worker_child_processes", "Child processes for isolated tasks", now.child_processes)
    yield gauge("leaseforge_worker_degraded", "1 while Redis cannot be reached", int(now.degraded))
    yield gauge("leaseforge_worker_lease_seconds", "Duration of a lease", now.lease_s)
    served = GaugeMetricFamily("leaseforge_worker_queue_info", "1 for each queue this process serves", labels=["queue"])
    for queue in now.queues:
        served.add_metric([queue], 1)
    yield served


def _since_start(metrics: WorkerMetrics) -> Iterator[Metric]:
    yield counter("leaseforge_worker_claimed_jobs", "Jobs claimed by this process", metrics.claimed)
    yield counter(
        "leaseforge_worker_fenced_writes",
        "Writes that Redis refused because another worker has the job",
        metrics.fenced,
    )
    yield counter("leaseforge_worker_given_back_jobs", "Jobs claimed ahead and given back", metrics.given_back)
    yield counter("leaseforge_worker_saved_steps", "Results and errors of steps that were stored", metrics.saved_steps)
    gap = "Longest time between two renewals of a lease since the start of this process"
    yield gauge("leaseforge_worker_longest_renewal_gap_seconds", gap, metrics.longest_gap_s)
    waits_s = [time.time() - since for since in list(metrics.pending_since.values()) if since is not None]
    wait = "Age of the oldest committed job that cannot be sent from its database"
    yield gauge("leaseforge_pending_jobs_wait_seconds", wait, max([0, *waits_s]))
    settled = CounterMetricFamily(
        "leaseforge_worker_settled_jobs",
        "Outcomes of attempts that Redis has stored, by the new state of the job",
        labels=["state"],
    )
    for state, count in list(metrics.settled.items()):
        settled.add_metric([state], count)
    yield settled
    attempts = CounterMetricFamily(
        "leaseforge_task_attempts", "Ended attempts of this process by outcome", labels=["type", "outcome"]
    )
    for labels, count in metrics.attempts.by_outcome().items():
        attempts.add_metric(labels, count)
    yield attempts
    yield histogram(
        "leaseforge_task_duration_seconds", "Run time of handlers", ["type"], _by_one_label(metrics.handlers)
    )
    yield histogram(
        "leaseforge_task_wait_seconds",
        "From ready to the start of the handler",
        ["queue"],
        _by_one_label(metrics.waits),
    )
    for name, text in CALLS.items():
        taken: dict[tuple[str, ...], Histogram] = {(): metrics.calls.get(name) or Histogram(CALL_BOUNDS_S)}
        yield histogram(f"leaseforge_redis_{name}_seconds", text, [], taken)


def _by_one_label(durations: HistogramByLabel) -> dict[tuple[str, ...], Histogram]:
    return {(value,): series for value, series in list(durations.series.items())}
