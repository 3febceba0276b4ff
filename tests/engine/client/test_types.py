"""What type checkers know of the clients. mypy proves the annotations here; running it proves that they are true."""

from collections.abc import Coroutine
from typing import Any, assert_type

from leaseforge import AsyncClient, Client
from leaseforge.jobs import Job, JobRef
from leaseforge.queries.queues import QueueInfo
from leaseforge.validation import new_job
from tests.support.live_queue import LiveQueue


def test_a_sync_clients_answers_have_types(line: LiveQueue) -> None:
    with Client(line.url) as client:
        stored = client.enqueue("work", {"a": 1}, queue=line.name, priority=1, max_attempts=3, tags=("a",))
        assert_type(stored, JobRef)
        assert_type(client.enqueue_many([new_job("work", queue=line.name)]), list[JobRef])
        assert_type(client.job(stored.id), Job)
        assert_type(client.queue(line.name), QueueInfo)
        assert_type(client.queues(), list[QueueInfo])
        assert_type(client.delete(stored.id), bool)


async def test_an_async_clients_answers_have_types_once_awaited(line: LiveQueue) -> None:
    async with AsyncClient(line.url) as client:
        waiting = client.enqueue("work", queue=line.name)
        stored = await assert_type(waiting, Coroutine[Any, Any, JobRef])
        assert_type(stored, JobRef)
        assert_type(await client.job(stored.id), Job)
        assert_type(await client.queues(), list[QueueInfo])
        assert_type(await client.cancel(stored), bool)


def test_a_checker_refuses_what_would_fail(line: LiveQueue) -> None:
    with Client(line.url) as client:
        _ = [
            lambda: client.enqueue(7),  # type: ignore[call-overload]  # a task's name is text
            lambda: client.enqueue("work", priority="high"),  # type: ignore[call-overload]
            lambda: client.enqueue("work", no_such_field=1),  # type: ignore[call-overload]
            lambda: client.set_limits("mail", speed=1),  # type: ignore[call-arg]
            lambda: client.job(),  # type: ignore[call-arg]
        ]
