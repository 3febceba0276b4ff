"""Metrics of HTTP requests."""

from collections.abc import Iterator

from prometheus_client.core import Metric

from leaseforge.observability.metrics import OTHER, REQUEST_BOUNDS_S, Histogram, gauge, histogram

METHODS = frozenset({"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"})
UNMATCHED = "unmatched"
"""Route label for unknown paths, because callers can send any path."""
WAITED = "leaseforge.waited"
"""Key of a request's scope: the seconds for which it has waited for a job. They do not count as its duration."""
_MAX_SERIES = 1000


class HttpMeters:
    """Request durations by method, route and status class. For event streams, the time until the stream starts."""

    def __init__(self) -> None:
        self.in_flight = 0
        self.streams = 0
        self._answered: dict[tuple[str, ...], Histogram] = {}

    def is_alone(self) -> bool:
        """True if this process handles only one request now. Streams do not count."""
        return self.in_flight <= 1

    def began(self) -> None:
        """Counts a new request."""
        self.in_flight += 1

    def streaming(self) -> None:
        """Counts a request as an event stream from now on."""
        self.in_flight -= 1
        self.streams += 1

    def ended(self, method: str, route: str, status: int, seconds: float, *, was_stream: bool) -> None:
        """Records a finished request. `status` is 0 if no response was sent."""
        if was_stream:
            self.streams -= 1
        else:
            self.in_flight -= 1
        labels = (method if method in METHODS else OTHER, route, f"{status // 100}xx" if status else "none")
        durations = self._answered.get(labels)
        if durations is None:
            if len(self._answered) >= _MAX_SERIES:
                labels = (OTHER, OTHER, labels[2])
            durations = self._answered.setdefault(labels, Histogram(REQUEST_BOUNDS_S))
        durations.add(seconds)

    def families(self) -> Iterator[Metric]:
        """Yields the metrics for Prometheus."""
        yield gauge("leaseforge_http_requests_in_flight", "Requests that are being answered", self.in_flight)
        yield gauge("leaseforge_http_streams_open", "Event streams that are open", self.streams)
        text = "Requests answered, by route; of an event stream, the time until it began"
        yield histogram("leaseforge_http_request_duration_seconds", text, ["method", "route", "status"], self._answered)
