"""Concurrent enqueues of an AsyncClient share calls. tests/control/jobs/test_enqueuer.py has the rules of batching."""

import asyncio
from dataclasses import replace
from unittest.mock import patch

from leaseforge import AsyncClient, JobRef, named_job
from leaseforge.core.transitions.enqueue.calls import store_jobs
from leaseforge.model.errors import BadInput, IdempotencyConflict
from tests.support.live_queue import LiveQueue


async def test_callers_share_a_call_and_each_gets_its_own_result(live_queue: LiveQueue) -> None:
    jobs = [
        named_job("work", 1, idempotency_key="k"),
        named_job("work", 2, idempotency_key="k"),
        replace(named_job("work"), type=""),
        named_job("work"),
    ]
    async with AsyncClient(live_queue.url) as client:
        with patch("leaseforge.client.enqueue_batcher.store_jobs", wraps=store_jobs) as stored:
            results = await asyncio.gather(*(client.enqueue(job) for job in jobs), return_exceptions=True)

    assert [len(call.args[1]) for call in stored.call_args_list] == [1, 2]
    assert [type(result) for result in results] == [JobRef, IdempotencyConflict, BadInput, JobRef]
    assert results[3] == JobRef(jobs[3].id, "default", True)


async def test_a_job_that_cannot_be_sent_fails_alone(live_queue: LiveQueue) -> None:
    jobs = [named_job("work"), named_job("work"), replace(named_job("work"), parent="no Parent"), named_job("work")]

    async with AsyncClient(live_queue.url) as client:
        results = await asyncio.gather(*(client.enqueue(job) for job in jobs), return_exceptions=True)

    assert [isinstance(result, JobRef) for result in results] == [True, True, False, True]


async def test_closing_waits_for_started_enqueues(live_queue: LiveQueue) -> None:
    async with AsyncClient(live_queue.url) as client:
        callers = [asyncio.create_task(client.enqueue("work")) for _ in range(5)]
        await asyncio.sleep(0)

    assert all(caller.result().created for caller in callers)


async def test_the_client_works_after_all_tasks_were_cancelled(live_queue: LiveQueue) -> None:
    async with asyncio.timeout(30), AsyncClient(live_queue.url) as client:
        others = asyncio.all_tasks()
        callers = [asyncio.create_task(client.enqueue("work")) for _ in range(3)]
        await client.enqueue("work")  # the task for the next batch now exists, but has not started
        for task in asyncio.all_tasks() - others:
            task.cancel()
        await asyncio.wait(callers)

        assert (await client.enqueue("work")).created
