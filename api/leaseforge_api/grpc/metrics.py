"""Metrics of gRPC calls."""

from collections.abc import Iterator

import grpc
from prometheus_client.core import CounterMetricFamily, Metric

from leaseforge.model.states import ResultCode
from leaseforge.observability.health_server import Health
from leaseforge.observability.heartbeats import LoopHeartbeats
from leaseforge.observability.metrics import REQUEST_BOUNDS_S, Histogram, gauge, histogram, process_metrics

REDIS_LOOP = "redis"
"""The loop that checks whether Redis answers."""
_SILENCE_S = 10.0
"""A gateway whose loop had no heartbeat for this long is not ready: its event loop is blocked."""


class GatewayMeters:
    """Call durations by method and status code, and the results of enqueued jobs. The labels have few values."""

    def __init__(self) -> None:
        self.heartbeats = LoopHeartbeats()
        self.redis_ok = True
        self.is_stopping = False
        self.identifying = 0
        """Calls whose token is being checked."""
        self.in_flight = 0
        self._calls: dict[tuple[str, ...], Histogram] = {}
        self._jobs = {ResultCode.CREATED: 0, ResultCode.DUPLICATE: 0, ResultCode.REFUSED: 0}

    def is_alone(self) -> bool:
        """True if this process handles only one call now."""
        return self.in_flight + self.identifying <= 1

    def health(self) -> Health:
        """The state that probes report. Callable from any thread."""
        is_responsive = self.heartbeats.ages_s().get(REDIS_LOOP, 0.0) < _SILENCE_S
        return Health(redis_ok=self.redis_ok, accepts_work=is_responsive and not self.is_stopping)

    def answered(self, method: str, code: grpc.StatusCode, seconds: float) -> None:
        """Records a finished call."""
        labels = (method, code.name)
        durations = self._calls.get(labels)
        if durations is None:
            durations = self._calls.setdefault(labels, Histogram(REQUEST_BOUNDS_S))
        durations.add(seconds)

    def enqueued(self, result: ResultCode, count: int = 1) -> None:
        """Counts jobs by result: created, duplicate or refused."""
        self._jobs[result] += count

    def families(self) -> Iterator[Metric]:
        """Yields the metrics for Prometheus."""
        yield from process_metrics(self.heartbeats)
        yield gauge("leaseforge_gateway_degraded", "1 while Redis does not answer", int(not self.redis_ok))
        yield gauge("leaseforge_grpc_calls_in_flight", "Calls that are being answered, with streams", self.in_flight)
        text = "Calls answered; of a stream, its whole duration"
        yield histogram("leaseforge_grpc_call_duration_seconds", text, ["method", "code"], self._calls)
        jobs = CounterMetricFamily("leaseforge_grpc_jobs", "Jobs that clients sent, by result", labels=["result"])
        for result, count in self._jobs.items():
            jobs.add_metric([result], count)
        yield jobs
