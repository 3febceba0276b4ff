"""What type checkers know of the clients. mypy proves the annotations here; running it proves that they are true."""

from collections.abc import Coroutine
from typing import Any, assert_type

import pytest

from leaseforge import AsyncClient, Client
from leaseforge.core.queries.queues import QueueInfo
from leaseforge.model.job_request import JobRef
from leaseforge.model.jobs import Job
from leaseforge.model.validation import new_job
from tests.support.live_queue import LiveQueue


def test_a_sync_clients_answers_have_types(live_queue: LiveQueue) -> None:
    with Client(live_queue.url) as client:
        stored = client.enqueue("work", {"a": 1}, queue=live_queue.name, priority=1, max_attempts=3, tags=("a",))
        assert_type(stored, JobRef)
        assert_type(client.enqueue_many([new_job("work", queue=live_queue.name)]), list[JobRef])
        assert_type(client.job(stored.id), Job)
        assert_type(client.queue(live_queue.name), QueueInfo)
        assert_type(client.queues(), list[QueueInfo])
        assert_type(client.delete(stored.id), bool)


async def test_an_async_clients_answers_have_types_once_awaited(live_queue: LiveQueue) -> None:
    async with AsyncClient(live_queue.url) as client:
        waiting = client.enqueue("work", queue=live_queue.name)
        stored = await assert_type(waiting, Coroutine[Any, Any, JobRef])
        assert_type(stored, JobRef)
        assert_type(await client.job(stored.id), Job)
        assert_type(await client.queues(), list[QueueInfo])
        assert_type(await client.cancel(stored), bool)


def test_the_type_checker_rejects_wrong_calls(live_queue: LiveQueue) -> None:
    with Client(live_queue.url) as client:
        _ = [
            lambda: client.enqueue(7),  # type: ignore[call-overload]  # a task's name is text
            lambda: client.enqueue("work", priority="high"),  # type: ignore[call-overload]
            lambda: client.enqueue("work", no_such_field=1),  # type: ignore[call-overload]
            lambda: client.set_limits("mail", speed=1),  # type: ignore[call-arg]
            lambda: client.job(),  # type: ignore[call-arg]
        ]


def test_job_from_a_client_names_the_way_to_its_result(live_queue: LiveQueue) -> None:
    with Client(live_queue.url) as client:
        job = client.enqueue("work", queue=live_queue.name)

    with pytest.raises(AttributeError, match=r"no attribute 'result': use client\.result\(job\)"):
        job.result()  # type: ignore[attr-defined]
    with pytest.raises(AttributeError, match=r"no attribute 'aresult': use await client\.result\(job\)"):
        job.aresult()  # type: ignore[attr-defined]
    assert "result" not in dir(job)
