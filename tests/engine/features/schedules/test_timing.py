"""Due times, and the checks of `Schedule` and `@task(schedule=...)`."""

import random
from contextlib import suppress
from datetime import UTC, datetime, timedelta, timezone
from typing import Any
from zoneinfo import ZoneInfo

import pytest

from leaseforge import BadInput, Schedule, TaskError, task
from leaseforge.model.schedule import restore_schedule


@pytest.mark.parametrize(
    ("options", "field"),
    [
        ({}, "cron"),
        ({"cron": "* * * * *", "every": 5}, "cron"),
        *(
            ({"cron": cron}, "cron")
            for cron in ("* * * * * *", "61 * * * *", "0 0 30 2 *", "*/0 * * * *", "² * * * *", "@reboot", 5)
        ),
        *(({"every": every}, "every") for every in (0.5, 1e12, "5", float("nan"))),
        *(({"every": 5, "timezone": zone}, "timezone") for zone in ("Mars", "../etc", "Europe", "", None)),
        ({"every": 5, "timezone": timezone(timedelta(hours=1), "CET")}, "timezone"),
        ({"every": 5, "jitter": -1}, "jitter"),
        ({"every": 5, "overlap": "never"}, "overlap"),
        ({"every": 5, "missed": "all"}, "missed"),
    ],
)
def test_invalid_schedule_names_the_field(options: dict[str, Any], field: str) -> None:
    with pytest.raises(BadInput, match=f"^{field}:"):
        Schedule(**options)


@pytest.mark.parametrize(
    ("typed", "clean"),
    [
        ("@daily", "0 0 * * *"),
        (" @Hourly\r\n", "0 * * * *"),
        ("0 8 * * SAT-SUN", "0 8 * * SAT-7"),
        ("0 8 * * tue,fri-sun", "0 8 * * tue,fri-7"),
        ("0 8 * * 6-0", "0 8 * * 6-7"),
        ("0 8 * * SUN-SUN", "0 8 * * SUN-SUN"),
        ("0 8 * * 1\u20135", "0 8 * * 1-5"),
        ("\u201c0\t8\u00a0* * *\u201d", "0 8 * * *"),
    ],
)
def test_cron_is_read_as_people_type_it(typed: str, clean: str) -> None:
    assert Schedule(typed).cron == clean


@pytest.mark.parametrize(
    ("typed", "name"),
    [
        ("utc", "UTC"),
        (UTC, "UTC"),
        (" europe/berlin ", "Europe/Berlin"),
        ("America/New York", "America/New_York"),
        (ZoneInfo("Europe/Berlin"), "Europe/Berlin"),
    ],
)
def test_time_zone_is_kept_under_its_name(typed: Any, name: str) -> None:
    assert Schedule("@daily", timezone=typed).timezone == name


@pytest.mark.parametrize(
    ("cron", "means"),
    [("*/90 * * * *", "0 * * * *"), ("5-50/120 * * * *", "5 * * * *"), ("0 */36 * * *", "0 0 * * *")],
)
def test_step_beyond_its_field_is_refused_and_a_stored_one_is_described_as_it_runs(cron: str, means: str) -> None:
    with pytest.raises(BadInput, match=r"does not mean every .* Use an interval"):
        Schedule(cron)

    when = restore_schedule(cron=cron)
    assert when.description == Schedule(means).description
    assert when.next_runs(after=datetime(2030, 1, 1, tzinfo=UTC)) == Schedule(means).next_runs(
        after=datetime(2030, 1, 1, tzinfo=UTC)
    )


@pytest.mark.slow
def test_no_cron_line_raises_anything_but_bad_input() -> None:
    draw = random.Random(0)
    values = ["*", "0", "1", "5", "7", "12", "31", "90", "L", "LW", "5L", "sun", "SAT", "feb", "9" * 30]
    signs = [*"--//,,#\u2013?@ \0\u00b2\ud800", ""]

    def field() -> str:
        return draw.choice(values) + "".join(draw.choice(signs) + draw.choice(values) for _ in range(draw.randrange(3)))

    accepted = []
    for _ in range(5000):
        fields = ["*"] * 5
        for position in draw.sample(range(5), draw.randint(1, 2)):
            fields[position] = field()
        with suppress(BadInput):
            accepted.append(Schedule(" ".join(fields)))
    assert len(accepted) > 300
    for when in accepted:
        assert when.description
        assert when.next_runs(2)
        assert Schedule(when.cron) == when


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


@pytest.mark.parametrize(
    ("cron", "days"),
    [
        ("0 9 */32,1-7 * MON", "through 7 if it's on Monday"),
        ("0 9 13 * */8", "if it's on Sunday"),
        ("0 9 1-31 * FRI", "every day"),
        ("0 9 1,15 * 0-6", "every day"),
        ("0 9 1/32 * MON", "and on Monday"),
    ],
)
def test_description_says_whether_day_and_weekday_must_both_match(cron: str, days: str) -> None:
    assert Schedule(cron).description.endswith(days)
