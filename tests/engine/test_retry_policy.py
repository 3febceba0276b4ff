"""Whether and when a failed job is retried."""

import pytest

from leaseforge.jobs import Options
from leaseforge.retry_policy import RetryPolicy


@pytest.mark.parametrize(
    ("options", "failures", "shortest_ms", "longest_ms"),
    [
        (Options(), 1, 2_501, 5_000),
        (Options(), 3, 10_001, 20_000),
        (Options(), 10_000, 300_001, 600_000),
        (Options(backoff_base_ms=0), 5, 0, 0),
        (Options(backoff_base_ms=5), 1, 3, 5),
        (Options(backoff_cap_ms=500), 1, 251, 500),
        (Options(backoff_base_ms=700, backoff_cap_ms=700), 9, 700, 700),
        (Options(backoff_base_ms=3_600_000), 2, 3_600_000, 3_600_000),
    ],
)
def test_delay_doubles_up_to_the_cap_with_jitter_of_up_to_half(
    options: Options, failures: int, shortest_ms: int, longest_ms: int
) -> None:
    policy = RetryPolicy().with_options(options)

    assert policy.retry_delay_ms(failures, draw=lambda: 0.999_999_9) == shortest_ms
    assert policy.retry_delay_ms(failures, draw=lambda: 0.0) == longest_ms


def test_jobs_that_fail_together_get_different_delays() -> None:
    assert len({RetryPolicy().retry_delay_ms(1) for _ in range(20)}) > 1
