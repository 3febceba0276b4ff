"""Geometry of the SVG charts that templates/ui/charts.html draws.

Only the paths are stretched to fit the page, so text keeps its size. Labels use the user's time zone:
do not cache a chart for several users.
"""

import json
import math
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from itertools import groupby
from typing import Literal

from leaseforge.features.statistics.history import Point
from leaseforge.features.statistics.releases import Deploy
from leaseforge.features.statistics.trends import Summary
from leaseforge_console.formatting.filters import NOTHING, about, clock, duration, local, number, short

Values = Sequence[float | None]
"""One value for each step. None leaves a gap."""

_CHART_HEIGHT = 100
_SPARK_HEIGHT = 20
_DURATIONS = (duration, about)
_MIN_BAR = 1.5
_BAR_STYLES = ("completed", "scheduled", "retrying", "failed", "cancelled")
_MAX_BAR_WIDTH = 0.016
"""As a share of the chart, so that young data does not make blocks."""
_MARK_LABEL_PERCENT = 20
_MAX_TICKS = 5
_TICK_INTERVALS = (
    *(timedelta(seconds=count) for count in (5, 15, 30)),
    *(timedelta(minutes=count) for count in (1, 2, 5, 10, 15, 30)),
    *(timedelta(hours=count) for count in (1, 2, 3, 6, 12)),
    *(timedelta(days=count) for count in (1, 2, 7, 14, 28)),
)


@dataclass(frozen=True, slots=True)
class Series:
    """One series. `value` is shown in the legend; the default is the last value.

    Counts are stacked bars with the style of a state. Levels are lines:
    `area` is filled, `l1` and `l2` are plain, `was` is dashed.
    """

    name: str
    values: Values
    style: Literal["completed", "scheduled", "retrying", "failed", "cancelled", "area", "l1", "l2", "was"] = "l1"
    value: str | None = None


@dataclass(frozen=True, slots=True)
class Drawing:
    """SVG paths as (class, data), `width` units wide."""

    width: int
    paths: tuple[tuple[str, str], ...]


@dataclass(frozen=True, slots=True)
class Chart:
    """`legend` is (style, name, value), `ticks` and `marks` are (x in percent, label), `points` is for chart.js."""

    label: str
    start: datetime
    span_s: int
    drawing: Drawing
    legend: tuple[tuple[str, str, str], ...]
    y_labels: tuple[str, ...]
    ticks: tuple[tuple[float, str], ...]
    marks: tuple[tuple[float, str], ...]
    points: str
    step_s: int = 1
    is_unfinished: bool = False
    """True if the last bar is still counting. Without a mark it would look like a drop."""

    @property
    def per_step(self) -> str:
        """The unit of a chart that counts, such as "per 5 min"."""
        return "per " + {60: "minute", 3600: "hour", 86_400: "day"}.get(self.step_s, duration(self.step_s))


def chart(
    title: str,
    start: datetime,
    step_s: int,
    series: Sequence[Series],
    *,
    format_value: Callable[[float], str] = number,
    marks: Iterable[tuple[datetime, str]] = (),
) -> Chart:
    """Draws series of equal length. Series without values and marks outside the time range are left out."""

    def text(value: float | None) -> str:
        return NOTHING if value is None else format_value(value)

    width = max(1, *(len(each.values) for each in series))
    span = timedelta(seconds=step_s * width)
    shown = [(each, known) for each in series if (known := [value for value in each.values if value is not None])]
    stacked = list(_stack([each for each, _ in shown], width))
    peak = max(
        (base + (value or 0) for each, bases in stacked for base, value in zip(bases, each.values, strict=True)),
        default=0,
    )
    top = _axis_top(peak, is_duration=format_value in _DURATIONS)
    summary = "; ".join(f"{each.name}: last {text(known[-1])}, peak {text(max(known))}" for each, known in shown)
    columns = [[_point_label(start + span * index / width, step_s) for index in range(width)]]
    columns += [[text(value) for value in each.values] for each, _ in shown]
    return Chart(
        label=f"{title}. {summary or 'No data'}",
        start=start,
        span_s=step_s * width,
        drawing=Drawing(width, tuple(path for each, bases in stacked for path in _paths(each, bases, top))),
        legend=tuple((each.style, each.name, each.value or text(known[-1])) for each, known in shown),
        y_labels=("0", *(_axis_label(value, format_value) for value in (top / 2, top))),
        ticks=tuple(_place_ticks(start, span).items()),
        marks=tuple(_place_marks(marks, start, span)),
        points=json.dumps(columns, separators=(",", ":"), ensure_ascii=False),
        step_s=step_s,
    )


def in_total(count: float) -> str:
    """The legend's value of a series that counts. Without these words it would read as a value on the axis."""
    return f"{number(round(count))} in total"


def failure_series(points: Sequence[Point | Summary]) -> list[Series]:
    """The bars of failures. The last attempt of a dead job counts only as dead."""
    retried = [max(point.errored - point.dead, 0) for point in points]
    dead, expired = [point.dead for point in points], [point.expired for point in points]
    series = [
        Series("Failed with retry", retried, "retrying", in_total(sum(retried))),
        Series("Dead", dead, "failed", in_total(sum(dead))),
    ]
    return [*series, Series("Expired", expired, "cancelled", in_total(sum(expired)))] if any(expired) else series


def deploy_marks(deploys: Iterable[Deploy]) -> list[tuple[datetime, str]]:
    """The marks of releases and rollbacks."""
    return [(at, f"back to {short(name)}" if is_rollback else short(name)) for at, name, is_rollback in deploys]


def spark(values: Values, *, min_share: float = 1 / 3) -> Drawing:
    """A small filled line. It continues across gaps. It needs two known values, and `min_share` of all."""
    known = [(x, y) for x, y in enumerate(_scale(values, _peak(values), _SPARK_HEIGHT)) if y is not None]
    width = max(len(values) - 1, 1)
    base = ("base", f"M0 {_SPARK_HEIGHT}H{width}")
    if len(known) < max(2, width * min_share) or not any(values):
        return Drawing(width, (base,))
    line = "M" + "L".join(f"{x} {y:g}" for x, y in known)
    return Drawing(width, (base, ("area", f"{line}V{_SPARK_HEIGHT}H{known[0][0]}z"), ("", line)))


def spark_bars(values: Values, *, failed: Collection[int] = ()) -> Drawing:
    """Small bars. `failed` has the indexes of the red ones."""
    width, top = max(len(values), 1), _peak(values)
    normal = _bars(((x, value) for x, value in enumerate(values) if value and x not in failed), top, _SPARK_HEIGHT)
    red = _bars(((x, values[x] or 0) for x in failed), top, _SPARK_HEIGHT)
    return Drawing(width, (("base", f"M0 {_SPARK_HEIGHT}H{width}"), ("fill", normal), ("fill wrong", red)))


def _peak(values: Values) -> float:
    return max((value for value in values if value), default=1)


def _scale(values: Values, top: float, height: int) -> list[float | None]:
    return [None if value is None else round(height * (1 - value / top), 1) for value in values]


def _bars(bars: Iterable[tuple[int, float]], top: float, height: int) -> str:
    return "".join(f"M{x}.1 {height}v-{max(height * value / top, _MIN_BAR):.3g}h.75V{height}z" for x, value in bars)


def _stack(series: Sequence[Series], width: int) -> Iterator[tuple[Series, list[float]]]:
    """Yields each series with the height at which it starts in each step."""
    tops = [0.0] * width
    for each in series:
        if each.style not in _BAR_STYLES:
            yield each, [0.0] * width
            continue
        yield each, tops
        tops = [top + (value or 0) for top, value in zip(tops, each.values, strict=True)]


def _paths(series: Series, bases: Sequence[float], top: float) -> Iterator[tuple[str, str]]:
    if series.style in _BAR_STYLES:
        width, scale = min(0.66, _MAX_BAR_WIDTH * len(bases)), _CHART_HEIGHT / top
        bars = (
            f"M{x + (1 - width) / 2:g} {_CHART_HEIGHT - base * scale:.1f}h{width:g}"
            f"v-{max(value * scale, _MIN_BAR):.3g}h-{width:g}z"
            for x, (base, value) in enumerate(zip(bases, series.values, strict=True))
            if value
        )
        yield f"bars {series.style}", "".join(bars)
        return
    line = area = ""
    for is_gap, group in groupby(enumerate(_scale(series.values, top, _CHART_HEIGHT)), lambda point: point[1] is None):
        if is_gap:
            continue
        points = list(group)
        left, first_y = points[0]
        steps = (f"L{x}.5 {y:g}" for x, y in points)
        segment = f"M{left} {first_y:g}{''.join(steps)}H{left + len(points)}"
        line += segment
        area += f"{segment}V{_CHART_HEIGHT}H{left}z"
    if series.style == "area":
        yield from (("under", area), ("l1", line))
    else:
        yield series.style, line


def _axis_top(peak: float, *, is_duration: bool) -> float:
    """The lowest value at or above `peak` whose half is a round number."""
    lengths = (60, 3_600, 86_400) if is_duration else ()
    unit = max((length for length in lengths if length < peak), default=0.001 if is_duration else 1)
    half = max(peak / 2, unit)
    power = unit * 10.0 ** math.floor(math.log10(half / unit))
    top = 2 * power * next((factor for factor in (1, 2, 3, 4, 5, 6, 8) if factor * power >= half), 10)
    return min([top, *(length for length in lengths if length >= peak)])


def _axis_label(value: float, format_value: Callable[[float], str]) -> str:
    units = ((86_400, " d"), (3_600, " h"), (60, " min"), (1, " s"))
    for size, unit in units if format_value in _DURATIONS else ((10**9, "G"), (10**6, "M"), (1000, "k")):
        if value >= size:
            return f"{value / size:.3g}{unit}"
    return format_value(value)


def _place_ticks(start: datetime, span: timedelta) -> dict[float, str]:
    """Returns labels by position, at round times of the user's clock. Weeks start on Monday."""
    interval = next((each for each in _TICK_INTERVALS if span <= each * _MAX_TICKS), _TICK_INTERVALS[-1])
    local_start = local(start)
    # Within one time zone, Python calculates by the clock, so a change to summer time keeps the ticks round.
    first = local_start + (datetime(2001, 1, 1, tzinfo=local_start.tzinfo) - local_start) % interval
    moments = ((first + interval * number).astimezone(UTC) for number in range(span // interval + 2))
    return {round((at - start) / span * 100, 1): _time_label(at, interval) for at in moments if at <= start + span}


def _time_label(moment: datetime, interval: timedelta) -> str:
    at = local(moment)
    if interval >= timedelta(days=1):
        return f"{at.day} {at:%b}"
    if interval >= timedelta(hours=3):
        return f"{at:%a %H:%M}"
    return clock(at, "seconds" if interval < timedelta(minutes=1) else "minutes")


def _point_label(moment: datetime, step_s: int) -> str:
    if step_s < 1800:
        return clock(moment, "seconds" if step_s < 60 else "minutes")
    at = local(moment)
    return f"{at.day} {at:%b, %H:%M}"


def _place_marks(
    marks: Iterable[tuple[datetime, str]], start: datetime, span: timedelta
) -> Iterator[tuple[float, str]]:
    """Yields the position and label of each mark. If labels would overlap, only the newest is kept."""
    free_until = 100.0
    for at, label in sorted(marks, reverse=True):
        x = round((at - start) / span * 100, 1)
        if 0 <= x <= free_until:
            free_until = x - _MARK_LABEL_PERCENT
            yield x, label
        elif 0 <= x <= 100:
            yield x, ""
