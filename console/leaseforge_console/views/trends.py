"""Series of counts as charts of jobs per second."""

from collections.abc import Iterable
from itertools import groupby

from leaseforge.statistics.history import BucketSize, Point, Throughput, step_for
from leaseforge_api.live.snapshot import Snapshot
from leaseforge_console.views.line_chart import Chart, line_chart

RANGES = ((900, "15 min"), (3600, "1 h"), (86_400, "24 h"), (604_800, "7 d"))
"""Seconds a chart may show, and their names."""
SHAPES_S = 86_400
"""Types are told apart over a day at most."""
_MOST_POINTS = 90
_FINE_S = 3600
_FIRST_DRAWN_S = 60

THROUGHPUT = ("completed", "enqueued", "failed")
TROUBLE = ("failed", "retried", "dead", "recovered", "fenced")


def step_of(seconds: int) -> BucketSize:
    """How fine a chart of so many seconds is read: an hour in steps of 10 s, so that its end is not minutes old."""
    return BucketSize.TEN_SECONDS if seconds <= _FINE_S else step_for(seconds)


def per_second(label: str, names: Iterable[str], throughput: Throughput, snapshot: Snapshot) -> Chart | None:
    """The named counts as jobs per second.

    A long time is drawn in longer steps, cut at the same instants whenever it is looked at. The step that is not over
    is drawn from its first minute on: before that, counts that arrive seconds late would look like a drop.
    """
    together = max(1, -(-len(throughput.points) // _MOST_POINTS))
    step_s = throughput.step_s * together
    groups = [list(group) for _, group in groupby(throughput.points, key=lambda point: point.at.timestamp() // step_s)]
    if groups and len(groups[0]) < together:
        del groups[0]  # it began before the chart does
    timed = [(group, min((snapshot.now - group[0].at).total_seconds(), step_s)) for group in groups]
    steps = [(group, seconds) for group, seconds in timed if seconds >= min(step_s, _FIRST_DRAWN_S)]

    def rates(name: str) -> list[float]:
        return [sum(_count(point, name) for point in group) / seconds for group, seconds in steps]

    return line_chart(label, [(name, rates(name)) for name in names], [group[0].at for group, _ in steps])


def _count(point: Point, name: str) -> int:
    count: int = getattr(point, name)
    return count
