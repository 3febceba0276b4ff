"""A task that pauses a key or a queue cannot cut an operator's pause short."""

from datetime import UTC, datetime, timedelta

import pytest

from leaseforge import AsyncClient, Client, task
from leaseforge.testing import run_task

SOON = datetime.now(UTC).replace(microsecond=0) + timedelta(days=1)
LATER = SOON + timedelta(days=1)


@task
def back_off(url: str, key: str | None, until: datetime | None) -> None:
    with Client(url) as client:
        client.pause("line", key=key, until=until)


@task
async def back_off_async(url: str, key: str | None, until: datetime | None) -> None:
    async with AsyncClient(url) as client:
        await client.pause("line", key=key, until=until)


@pytest.mark.parametrize("key", ["acme", None])
@pytest.mark.parametrize(
    ("in_job", "first", "second", "expected"),
    [
        (back_off, None, SOON, None),
        (back_off_async, None, SOON, None),
        (back_off, LATER, SOON, LATER),
        (back_off, SOON, LATER, LATER),
        (back_off, SOON, None, None),
        (None, None, SOON, SOON),
        (None, LATER, SOON, SOON),
    ],
)
def test_only_a_caller_outside_a_job_shortens_a_pause(live_queue, key, in_job, first, second, expected):
    live_queue.add()
    with Client(live_queue.url) as client:
        client.pause("line", key=key, until=first)

        if in_job:
            run_task(in_job.job(live_queue.url, key, second)).raise_if_failed()
        else:
            back_off(live_queue.url, key, second)

        queue = client.queue("line")
    assert (queue.paused_keys[0].until if key else queue.paused_until) == expected
