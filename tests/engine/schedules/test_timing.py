"""Due times, and the checks of `Schedule` and `@task(schedule=...)`."""

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from leaseforge import BadInput, Schedule, TaskError, task


@pytest.mark.parametrize(
    ("options", "field"),
    [
        ({}, "cron"),
        ({"cron": "* * * * *", "every": 5}, "cron"),
        *(
            ({"cron": cron}, "cron")
            for cron in ("* * * * * *", "61 * * * *", "0 0 30 2 *", "*/0 * * * *", "² * * * *", 5)
        ),
        *(({"every": every}, "every") for every in (0.5, 1e12, "5", float("nan"))),
        *(({"every": 5, "timezone": zone}, "timezone") for zone in ("Mars", "../etc", "Europe", "", None)),
        ({"every": 5, "jitter": -1}, "jitter"),
        ({"every": 5, "overlap": "never"}, "overlap"),
        ({"every": 5, "missed": "all"}, "missed"),
    ],
)
def test_invalid_schedule_names_the_field(options: dict[str, Any], field: str) -> None:
    with pytest.raises(BadInput, match=f"^{field}:"):
        Schedule(**options)


def test_jitter_depends_on_the_name_and_keeps_intervals_even() -> None:
    when, start = Schedule(every=timedelta(hours=2), jitter=600), datetime(2026, 1, 1, tzinfo=UTC)

    first, second = when.next_runs(2, after=start, name="a")

    assert when.description == "Every 2 hours"
    assert start < first < start + timedelta(minutes=10)
    assert second - first == timedelta(hours=2)
    assert when.next_runs(1, after=first, name="a") == [second]
    assert when.next_runs(1, after=start, name="b") != [first]


def test_next_run_in_the_repeated_hour_is_not_in_the_past() -> None:
    [run] = Schedule("30 2 * * *", timezone="Europe/Berlin").next_runs(
        1, after=datetime(2026, 10, 25, 1, 10, tzinfo=UTC)
    )

    assert run.isoformat() == "2026-10-26T02:30:00+01:00"


@pytest.mark.parametrize(
    ("function", "options", "message"),
    [
        (lambda _ctx: None, {"schedule": "0 3 * * *"}, "must be a Schedule"),
        (lambda _ctx, _payload: None, {"schedule": Schedule(every=5)}, "takes a payload"),
        (lambda _ctx: None, {"schedule": Schedule(every=5, overlap="queue"), "key": "a"}, "leave out key"),
    ],
)
def test_task_refuses_a_schedule_that_cannot_run(function: Any, options: dict[str, Any], message: str) -> None:
    with pytest.raises(TaskError, match=message):
        task(name="nightly", **options)(function)
