"""Jobs created from a task or a name, with the options of the public API."""

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from leaseforge import BadInput, Context, named_job, task
from leaseforge.model.validation import new_job
from leaseforge.tasks.definition import build_job
from leaseforge.testing import run_task

UNCHANGED = {
    "queue": "print",
    "priority": -7,
    "at": datetime(2020, 1, 1, tzinfo=UTC),
    "idempotency_key": "key",
    "max_attempts": 9,
    "tags": ["a"],
    "content_type": "text/plain",
    "created_by": "me",
    "durability": "journal",
    "traceparent": f"00-{'a' * 32}-{'b' * 16}-01",
    "tracestate": "vendor=1",
}


@task(queue="payments", priority=3)
def charge(ctx: Context, cents: int) -> tuple[str, int, float | None]:
    return ctx.job.queue, ctx.job.priority, ctx.job.options.timeout


@task
def tidy(ctx: Context) -> None: ...


@pytest.mark.parametrize(
    ("options", "arguments"),
    [
        (UNCHANGED, UNCHANGED),
        ({"delay": 2.5, "timeout": timedelta(minutes=1)}, {"delay_ms": 2500, "timeout_ms": 60_000}),
        ({"retry_delay": 0, "max_retry_delay": 2}, {"backoff_base_ms": 0, "backoff_cap_ms": 2000}),
        ({"unique": "one", "unique_for": 5}, {"unique_key": "one", "unique_ttl_ms": 5000}),
        ({"keep_result": timedelta(days=1)}, {"keep_result_ms": 86_400_000}),
        ({"delay": None, "queue": None}, {}),
    ],
)
def test_options_become_the_fields_of_the_job(options: dict[str, Any], arguments: dict[str, Any]) -> None:
    job = named_job("mail", 1, **options)

    assert job == new_job("mail", 1, id=job.id, **arguments)


@pytest.mark.parametrize(
    ("target", "options", "expected"),
    [
        (charge, {}, ("payments", 3)),
        (charge, {"queue": "slow", "priority": 0}, ("slow", 0)),
        ("charge", {}, ("fallback", 0)),
        ("charge", {"queue": "slow"}, ("slow", 0)),
    ],
)
def test_job_options_win_over_task_options(target: Any, options: Any, expected: tuple[str, int]) -> None:
    job = build_job(target, 5, options, default_queue="fallback")

    assert (job.queue, job.priority) == expected


def test_run_task_uses_the_same_options() -> None:
    assert run_task(charge, 5, timeout=timedelta(minutes=1)).result == ("payments", 3, 60)


@pytest.mark.parametrize(
    ("target", "payload", "options", "message"),
    [
        (charge, "five", {}, "does not match task 'charge': Expected `int`"),
        (charge, None, {}, "does not match task 'charge'"),
        (tidy, 5, {}, "takes none"),
        (charge.function, 5, {}, "with @task"),
        (tidy.job(), None, {"delay": 1}, "when you create it"),
        (charge, None, {"cents": 5}, "one positional payload"),
        (tidy, None, {"delay_msec": 5}, r"did you mean delay, in seconds\?"),
        (tidy, None, {"delay": -1, "priority": "high"}, "priority.*delay.* from 0 to 315,360,000 seconds"),
        *((tidy, None, {"delay": value}, "or a timedelta") for value in ("5", True, float("nan"), float("inf"))),
        (tidy, None, {"unique": ""}, r"unique\b.*empty"),
        (tidy, None, {"tags": "urgent"}, "list of strings"),
    ],
)
def test_a_wrong_call_says_what_to_change(target: Any, payload: object, options: Any, message: str) -> None:
    with pytest.raises(BadInput, match=message):
        build_job(target, payload, options)
