"""Whether and when a failed job is retried."""

from datetime import timedelta
from typing import Any

import pytest

from leaseforge import BadInput, Context, Continue, PermanentFailure, Retry, task
from leaseforge.model.job_request import AttemptLimits
from leaseforge.model.retry_policy import RetryPolicy
from leaseforge.testing import run_task


@pytest.mark.parametrize(
    ("options", "failures", "shortest_ms", "longest_ms"),
    [
        (AttemptLimits(), 1, 2_501, 5_000),
        (AttemptLimits(), 3, 10_001, 20_000),
        (AttemptLimits(), 10_000, 300_001, 600_000),
        (AttemptLimits(backoff_base_ms=0), 5, 0, 0),
        (AttemptLimits(backoff_base_ms=5), 1, 3, 5),
        (AttemptLimits(backoff_cap_ms=500), 1, 251, 500),
        (AttemptLimits(backoff_base_ms=700, backoff_cap_ms=700), 9, 700, 700),
        (AttemptLimits(backoff_base_ms=3_600_000), 2, 3_600_000, 3_600_000),
    ],
)
def test_delay_doubles_up_to_the_cap_with_jitter_of_up_to_half(
    options: AttemptLimits, failures: int, shortest_ms: int, longest_ms: int
) -> None:
    policy = RetryPolicy().with_options(options)

    assert policy.retry_delay_ms(failures, draw=lambda: 0.999_999_9) == shortest_ms
    assert policy.retry_delay_ms(failures, draw=lambda: 0.0) == longest_ms


def test_jobs_that_fail_together_get_different_delays() -> None:
    assert len({RetryPolicy().retry_delay_ms(1) for _ in range(20)}) > 1


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize(
    ("error", "failures", "reason", "delay"),
    [
        (ConnectionError(), 0, None, 3),
        (ValueError(), 0, "permanent", None),
        (PermanentFailure(), 0, "permanent", None),
        (Retry(), 0, None, 3),
        (Retry(after=7.5), 0, None, 7.5),
        (Retry(after=-1), 0, None, 0),
        (Retry(after=timedelta(days=99)), 0, None, 30 * 86_400),
        (Retry(after=7), 1, "attempts_exhausted", None),
        (Retry(after=7, counts=False), 1, None, 7),
    ],
)
def test_exception_decides_whether_and_when_a_job_is_retried(
    error: Exception, failures: int, reason: str | None, delay: float | None, is_async: bool
) -> None:
    def fail(ctx: Context) -> None:
        raise error

    async def fail_async(ctx: Context) -> None:
        raise error

    handler: Any = fail_async if is_async else fail
    failing = task(max_attempts=2, retry_delay=3, max_retry_delay=3, retry_on=OSError)(handler)

    result = run_task(failing, failures=failures)

    assert (result.reason, result.retry_in) == (reason, delay)


@pytest.mark.parametrize("after", ["30", float("nan"), True])
def test_retry_refuses_a_delay_that_is_no_duration(after: Any) -> None:
    with pytest.raises(TypeError, match="seconds or a timedelta"):
        Retry(after=after)


def test_continue_waits_for_its_whole_delay() -> None:
    quarterly = task(name="quarterly")(lambda: Continue(after=timedelta(days=90)))

    assert run_task(quarterly.job()).retry_in == 90 * 86_400
    with pytest.raises(BadInput, match="at most 10 years"):
        Continue(after=timedelta(days=4000))
