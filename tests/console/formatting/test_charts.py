"""The geometry and labels of charts."""

import json
from collections.abc import Callable
from contextvars import copy_context
from datetime import UTC, datetime, timedelta, timezone
from zoneinfo import ZoneInfo

import pytest

from leaseforge_console.formatting.charts import Series, Values, chart, spark, spark_bars
from leaseforge_console.formatting.filters import TIME_ZONE, duration, number, percent

START = datetime(2026, 1, 1, tzinfo=UTC)


@pytest.mark.parametrize(
    ("peak", "text", "labels"),
    [
        (0, number, "0,1,2"),
        (1900, number, "0,1k,2k"),
        (0.7, duration, "0,400 ms,800 ms"),
        (70, duration, "0,1 min,2 min"),
        (3500, duration, "0,30 min,1 h"),
        (83_000, duration, "0,12 h,1 d"),
        (20_000, duration, "0,3 h,6 h"),
    ],
)
def test_axis_has_round_values(peak: float, text: Callable[[float], str], labels: str) -> None:
    assert ",".join(chart("", START, 60, [Series("a", [peak])], format_value=text).y_labels) == labels


def test_missing_values_leave_a_gap() -> None:
    plot = chart("Jobs", START, 60, [Series("a", [2, None, 1]), Series("b", [None] * 3)])

    assert plot.drawing.paths == (("l1", "M0 0L0.5 0H1M2 50L2.5 50H3"),)
    assert plot.label == "Jobs. a: last 1, peak 2"


def test_marks_stay_in_range_and_labels_do_not_overlap() -> None:
    marks = [(START + timedelta(minutes=at), f"v{at}") for at in (-1, 10, 50, 52, 101)]

    assert chart("", START, 60, [Series("a", [0] * 100)], marks=marks).marks == ((52, "v52"), (50, ""), (10, "v10"))


def test_times_are_in_the_users_zone() -> None:
    context = copy_context()
    context.run(TIME_ZONE.set, timezone(timedelta(hours=2)))

    plot = context.run(chart, "", START, 60, [Series("a", [7])])

    assert (plot.ticks[0], json.loads(plot.points)) == ((0, "02:00:00"), [["02:00"], ["7"]])


@pytest.mark.parametrize(
    ("zone", "start", "minutes", "ticks"),
    [
        ("UTC", "01-01T09:09", 10, {10: "09:10", 30: "09:12", 50: "09:14", 70: "09:16", 90: "09:18"}),
        ("Asia/Kolkata", "01-01T09:00", 200, {15: "15:00", 45: "16:00", 75: "17:00"}),
        ("Europe/Berlin", "03-29T00:00", 240, {0: "01:00", 25: "03:00", 50: "04:00", 75: "05:00", 100: "06:00"}),
        ("Europe/Berlin", "10-24T22:00", 1000, {0: "Sun 00:00", 42: "Sun 06:00", 78: "Sun 12:00"}),
        ("UTC", "01-01T00:00", 20 * 1440, {20: "5 Jan", 55: "12 Jan", 90: "19 Jan"}),
    ],
    ids=["minutes", "half-hour zone", "summer time", "winter time", "Mondays"],
)
def test_ticks_are_round_times(zone: str, start: str, minutes: int, ticks: dict[float, str]) -> None:
    context = copy_context()
    context.run(TIME_ZONE.set, ZoneInfo(zone))

    plot = context.run(chart, "", datetime.fromisoformat(f"2026-{start}Z"), 60 * minutes, [Series("a", [1])])

    assert dict(plot.ticks) == ticks


@pytest.mark.parametrize("values", [[], [0], [None, None]])
def test_sparks_without_data_show_the_base_line(values: Values) -> None:
    for drawing in (spark(values), spark_bars(values)):
        assert [name for name, data in drawing.paths if data] == ["base"]


@pytest.mark.parametrize(("part", "text"), [(0, "0%"), (0.00001, "0.1%"), (0.5, "50%"), (0.9999, "99.9%"), (1, "100%")])
def test_share_is_never_rounded_to_nothing_or_all(part: float, text: str) -> None:
    assert percent(part) == text


@pytest.mark.parametrize(("step_s", "unit"), [(10, "per 10 s"), (300, "per 5 min"), (3600, "per hour")])
def test_a_chart_names_the_time_that_each_value_covers(step_s, unit):
    assert chart("Finished jobs", START, step_s, [Series("Completed", [1])]).per_step == unit
