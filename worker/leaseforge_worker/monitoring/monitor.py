"""The object through which the parts of a worker report their work."""

import time

from leaseforge.observability.heartbeats import LoopHeartbeats
from leaseforge_worker.monitoring.clock import Clock
from leaseforge_worker.monitoring.metrics import WorkerMetrics
from leaseforge_worker.monitoring.redis_status import RedisStatus


class Monitor:
    """The clock, metrics, loop heartbeats and Redis status of one worker. `types` are the names of its tasks."""

    def __init__(self, clock: Clock = time.monotonic, *, types: frozenset[str] = frozenset()) -> None:
        self.clock = clock
        self.metrics = WorkerMetrics(types=types)
        self.heartbeats = LoopHeartbeats(clock)
        self.redis_status = RedisStatus(clock)
