"""The object through which the parts of a worker report their work."""

import time
from typing import TYPE_CHECKING

from leaseforge.observability.heartbeats import LoopHeartbeats
from leaseforge_worker.monitoring.clock import Clock
from leaseforge_worker.monitoring.metrics import WorkerMetrics
from leaseforge_worker.monitoring.redis_status import RedisStatus

if TYPE_CHECKING:
    from leaseforge_worker.jobs.tracing import JobTraces


class Monitor:
    """The clock, metrics, traces, loop heartbeats and Redis status of one worker.

    `types` are the names of its tasks. Without `is_verbose`, the fields of debug lines are not even collected.
    """

    def __init__(
        self,
        clock: Clock = time.monotonic,
        *,
        types: frozenset[str] = frozenset(),
        traces: "JobTraces | None" = None,
        is_verbose: bool = False,
    ) -> None:
        self.clock = clock
        self.traces = traces
        self.is_verbose = is_verbose
        self.metrics = WorkerMetrics(types=types)
        self.heartbeats = LoopHeartbeats(clock)
        self.redis_status = RedisStatus(clock)
