"""An exception group is judged by the errors in it."""

import pytest

from leaseforge import PermanentFailure, Retry, task
from leaseforge_worker.jobs.outcomes import failure_from


@pytest.mark.parametrize(
    ("leaves", "retry_on", "expected"),
    [
        ([ConnectionError()], ConnectionError, ("ConnectionError", "", None, True)),
        ([ConnectionError(), KeyError()], ConnectionError, ("KeyError", "permanent", None, True)),
        ([KeyError()], ExceptionGroup, ("KeyError", "", None, True)),
        (
            [KeyError(), ExceptionGroup("inner", [PermanentFailure()])],
            None,
            ("PermanentFailure", "permanent", None, True),
        ),
        ([Retry(after=5, counts=False), Retry(after=600, counts=False)], OSError, ("Retry", "", 600_000, False)),
        ([Retry(after=600, counts=False), KeyError()], None, ("KeyError", "", 600_000, True)),
    ],
)
def test_the_leaves_decide_name_retry_and_delay(leaves, retry_on, expected):
    failure = failure_from(ExceptionGroup("outer", leaves), task(name="any", retry_on=retry_on)(lambda ctx: None))

    assert (failure.kind, failure.permanent, failure.delay_ms, failure.counts) == expected
    assert "outer" in failure.trace
