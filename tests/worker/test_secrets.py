"""Secrets in what handlers write: error texts, tracebacks, logs and progress notes."""

from collections.abc import Callable
from typing import Any

import pytest

from leaseforge.core.queries.jobs import get_job_log
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from leaseforge.tasks.context import Context
from leaseforge.tasks.decorator import task
from leaseforge.tasks.definition import AnyTask
from tests.support.raw_client import raw_client
from tests.worker import isolated_tasks
from tests.worker.builders import claimed_job
from tests.worker.workers import a_worker, ended, enqueue


@task(name="says_secrets")
async def in_a_coroutine(ctx: Context) -> None:
    isolated_tasks.say_secrets(ctx)


@pytest.mark.slow
@pytest.mark.parametrize("handler", [in_a_coroutine, isolated_tasks.says_secrets], ids=["coroutine", "isolated"])
async def test_a_secret_that_a_handler_writes_is_stored_nowhere(
    store: Store, redis_url: str, capsys: pytest.CaptureFixture[str], handler: AnyTask
) -> None:
    async with a_worker(redis_url, handler):
        [job_id] = await enqueue(store, new_job("says_secrets", max_attempts=1))
        job = await ended(store, job_id)
    log = await store.run(get_job_log(job.queue, job_id))

    stored = _stored(redis_url)
    assert any("[masked]" in value for value in stored.values())
    assert [key for key, value in stored.items() if "canary" in value] == []
    assert "canary" not in capsys.readouterr().out

    assert (job.state, job.error and job.error.kind) == (JobState.DEAD, "PermissionError")
    assert job.error is not None
    assert job.error.message == "login failed: {'password': [masked]}, Authorization: [masked]"
    assert "cannot reach postgres://[masked]@db:5432/orders with api_key=[masked]" in job.history[0].traceback
    assert log[0].text == "cannot reach postgres://[masked]@db:5432/orders with api_key=[masked]"
    assert job.progress is not None
    assert job.progress.note == "connecting to postgres://[masked]@db"


def _stored(url: str) -> dict[bytes, str]:
    """Every key with all it holds, as text."""
    with raw_client(url) as client:
        read: dict[bytes, Callable[[bytes], Any]] = {
            b"string": client.get,
            b"hash": client.hgetall,
            b"set": client.smembers,
            b"list": lambda key: client.lrange(key, 0, -1),
            b"zset": lambda key: client.zrange(key, 0, -1),
            b"stream": client.xrange,
            b"none": lambda _: None,  # it has just expired
        }
        return {key: repr(read[client.type(key)](key)) for key in client.scan_iter(count=1000)}


def test_the_repr_of_a_claimed_job_shows_no_payload() -> None:
    job = claimed_job(lambda: 0.0)

    assert repr(job) == f"<ClaimedJob {job.claim.id}>"
