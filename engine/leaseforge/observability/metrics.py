"""Metrics of a process in Prometheus format.

Counting only adds to plain numbers, which is fast. The metrics are created when Prometheus reads them. The number of
label values is limited: unknown values, and values over the limit, are counted as `other`.
"""

import hmac
from bisect import bisect_left
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from importlib.metadata import version

from prometheus_client import CollectorRegistry, ProcessCollector, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily, Metric

from leaseforge.common.typed_text import unquote
from leaseforge.observability.heartbeats import LoopHeartbeats

__all__ = [
    "CALL_BOUNDS_S",
    "CONTENT_TYPE",
    "MAX_SERIES",
    "OTHER",
    "REQUEST_BOUNDS_S",
    "RUN_BOUNDS_S",
    "WAIT_BOUNDS_S",
    "Histogram",
    "HistogramByLabel",
    "counter",
    "gauge",
    "histogram",
    "process_metrics",
    "render_metrics",
]

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
OTHER = "other"
MAX_SERIES = 100
"""Different values of one label."""

CALL_BOUNDS_S = (0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0)
REQUEST_BOUNDS_S = (0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0)
RUN_BOUNDS_S = (0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 300.0, 1800.0)
WAIT_BOUNDS_S = (
    *(0.005, 0.01, 0.025, 0.05, 0.1, 0.15, 0.25, 0.5, 0.75),
    *(1.0, 1.5, 2.0, 2.5, 3.5, 5.0, 7.5, 10.0, 15.0, 20.0, 30.0, 45.0),
    *(60.0 * minutes for minutes in (1, 1.5, 2, 3, 4, 5, 7.5, 10, 15, 20, 30, 45)),
    *(3600.0 * hours for hours in (1, 1.5, 2, 3, 4, 6, 12, 24)),
)
"""Prometheus interpolates inside a bucket, so a percentile is only as exact as its bucket is narrow."""


class Histogram:
    """A histogram of durations."""

    __slots__ = ("bounds_s", "counts", "total_s")

    def __init__(self, bounds_s: Sequence[float]) -> None:
        self.bounds_s = bounds_s
        self.counts = [0] * (len(bounds_s) + 1)
        self.total_s = 0.0

    def add(self, seconds: float) -> None:
        """Counts one duration."""
        self.counts[bisect_left(self.bounds_s, seconds)] += 1
        self.total_s += seconds

    def buckets(self) -> list[tuple[str, float]]:
        """Returns the cumulative counts by upper bound."""
        running, buckets = 0, []
        for bound, count in zip((*map(str, self.bounds_s), "+Inf"), self.counts, strict=True):
            running += count
            buckets.append((bound, float(running)))
        return buckets


class HistogramByLabel:
    """Histograms by the value of a label. Values that are not in `known`, or over the limit, are counted as `other`."""

    def __init__(self, bounds_s: Sequence[float], *, known: Collection[str] | None = None) -> None:
        self.series: dict[str, Histogram] = {}
        self._bounds_s = bounds_s
        self._known = known

    def add(self, value: str, seconds: float) -> None:
        """Counts one duration for a label value."""
        durations = self.series.get(value)
        if durations is None:
            durations = self._create(value)
        durations.add(seconds)

    def _create(self, value: str) -> Histogram:
        is_known = self._known is None or value in self._known
        if not is_known or len(self.series.keys() - {OTHER}) >= MAX_SERIES:
            value = OTHER
        return self.series.setdefault(value, Histogram(self._bounds_s))


def gauge(name: str, text: str, value: float) -> GaugeMetricFamily:
    """Returns a gauge without labels."""
    return GaugeMetricFamily(name, text, value=value)


def counter(name: str, text: str, value: float) -> CounterMetricFamily:
    """Returns a counter without labels. Prometheus adds `_total` to its name."""
    return CounterMetricFamily(name, text, value=value)


def histogram(
    name: str, text: str, labels: Sequence[str], series: Mapping[tuple[str, ...], Histogram]
) -> HistogramMetricFamily:
    """Returns a histogram for each combination of label values."""
    family = HistogramMetricFamily(name, text, labels=labels)
    for values, durations in list(series.items()):
        family.add_metric(values, durations.buckets(), durations.total_s)
    return family


def process_metrics(heartbeats: LoopHeartbeats) -> Iterator[Metric]:
    """Yields the metrics of all processes: version, background loops, memory and CPU time."""
    build = GaugeMetricFamily("leaseforge_build_info", "1, with the release this process runs", labels=["version"])
    build.add_metric([version("leaseforge")], 1)
    yield build
    ages = GaugeMetricFamily("leaseforge_loop_age_seconds", "Time since a loop's last sign of life", labels=["loop"])
    for loop, age in heartbeats.ages_s().items():
        ages.add_metric([loop], age)
    yield ages
    crashes = CounterMetricFamily(
        "leaseforge_loop_crashes", "Times a loop crashed and was started again", labels=["loop"]
    )
    sums: dict[str, int] = {}
    for name, count in list(heartbeats.crashes.items()):
        kind = name.partition(":")[0]  # a loop per queue has the name kind:queue
        sums[kind] = sums.get(kind, 0) + count
    for kind, count in sums.items():
        crashes.add_metric([kind], count)
    yield crashes
    yield from ProcessCollector(registry=None).collect()


def render_metrics(families: Iterable[Metric]) -> bytes:
    """Returns the metrics in the text format of Prometheus."""
    registry = CollectorRegistry(auto_describe=False)
    registry.register(_Once(list(families)))
    return generate_latest(registry)


class _Once:
    def __init__(self, families: list[Metric]) -> None:
        self._families = families

    def collect(self) -> Iterable[Metric]:
        return self._families


MIN_CHARACTERS = 16
"""Length of the token that protects /metrics."""


def parse_metrics_token(text: str) -> str:
    """Checks the token that protects /metrics: at least 16 visible ASCII characters."""
    token = text.strip()
    if len(token) < MIN_CHARACTERS or not all("!" <= character <= "~" for character in token):
        raise ValueError(f"must be at least {MIN_CHARACTERS} visible ASCII characters, without spaces")
    return token


def has_bearer_token(authorization: str | None, token: str) -> bool:
    """Returns whether an Authorization header has this token."""
    # A scraper may send the quotes that the setting ignores.
    scheme, _, sent = (authorization or "").partition(" ")
    return scheme.lower() == "bearer" and hmac.compare_digest(unquote(sent).encode("utf-8", "replace"), token.encode())
