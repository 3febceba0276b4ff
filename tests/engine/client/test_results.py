"""Waiting for a job: result, wait and watch."""

import asyncio
from dataclasses import dataclass
from typing import Any
from uuid import uuid4

import pytest

from leaseforge import (
    AsyncClient,
    BadInput,
    Client,
    Context,
    JobFailed,
    JobNotFound,
    JobRef,
    StoreAccessDenied,
    StoreUnavailable,
    task,
)
from leaseforge.client.results import JobPoller, wait_for_end
from leaseforge.core.transitions.claim.leases import progress_call
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.store.call import Watch
from tests.engine.client.conftest import Either
from tests.support import eventually
from tests.support.live_queue import LiveQueue
from tests.support.proxy import proxied


@dataclass
class Receipt:
    cents: int


@task(queue="line")
def charge(ctx: Context, cents: int) -> Receipt:
    return Receipt(cents)


@task(queue="line")
def clean_up(ctx: Context) -> None:
    pass


async def test_a_result_has_the_return_type_if_the_task_is_known(client: Any, live_queue: LiveQueue) -> None:
    ref = await client.enqueue(charge, 7)
    [without_result] = await client.enqueue_many([clean_up.job()])
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE, result=b'{"cents":7}')
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)

    assert await client.result(ref, timeout=0) == Receipt(7)
    assert await client.result(ref.id, charge) == Receipt(7)
    assert await client.result(ref.id) == {"cents": 7}
    assert await client.result(without_result) is None
    with pytest.raises(BadInput, match="belongs to the task charge, not clean_up"):
        await client.result(ref.id, clean_up)


async def test_result_raises_for_a_dead_or_cancelled_job_and_wait_returns_it(
    client: Any, live_queue: LiveQueue
) -> None:
    dead, cancelled = live_queue.add_many(2)
    live_queue.kill(dead)
    await client.cancel(cancelled)

    for job_id, message in [(dead, r"is dead: \w+"), (cancelled, "is cancelled$")]:
        with pytest.raises(JobFailed, match=message) as raised:
            await client.result(job_id)
        assert raised.value.job == await client.wait(job_id) == live_queue.job(job_id)


async def test_a_timeout_names_the_state_and_leaves_the_job(client: Any, live_queue: LiveQueue) -> None:
    job_id = live_queue.add()

    with pytest.raises(TimeoutError, match=r"still ready after 0.01 s: check that a worker serves the queue line"):
        await client.result(job_id, timeout=0.01)

    assert live_queue.ready() == [job_id]


async def test_watch_yields_each_change_until_the_end(client: Any, live_queue: LiveQueue) -> None:
    live_queue.add()
    claim = live_queue.claim_one()
    changes = client.watch(claim.id)

    first = await anext(changes)
    assert (first.state, first.progress, first.payload) == ("running", None, None)
    live_queue.run(progress_call(live_queue.name, claim.id, claim.token, percent=40, note=""))
    assert (await anext(changes)).progress.percent == 40
    live_queue.settle(claim, Outcome.COMPLETE, result=b"1")
    assert [(job.state, job.result) async for job in changes] == [("completed", b"1")]


def test_a_renewed_lease_is_not_a_change(live_queue: LiveQueue) -> None:
    poller = JobPoller(live_queue.add(), timeout=0.1)
    claim = live_queue.claim_one()
    live_queue.run(poller.next_change())

    live_queue.renew(claim, lease_ms=600_000)

    with pytest.raises(TimeoutError, match="still running"):
        live_queue.run(poller.next_change())


async def test_waiting_ends_when_the_job_is_deleted(client: Any, live_queue: LiveQueue) -> None:
    changes = client.watch(live_queue.add())

    await client.delete((await anext(changes)).id)

    with pytest.raises(JobNotFound):
        await anext(changes)


def test_pauses_between_reads_double_up_to_a_second(live_queue: LiveQueue) -> None:
    job = live_queue.job(live_queue.add())
    plan = wait_for_end(JobRef(job.id, job.queue, created=True), None)

    steps = [next(plan), *(plan.send(job) for _ in range(6))]

    assert [step.seconds for step in steps if isinstance(step, Watch)] == [0.05, 0.1, 0.2, 0.4, 0.8, 1, 1]


@pytest.mark.one_server
@pytest.mark.parametrize("kind", [Client, AsyncClient])
async def test_result_waits_through_an_outage_that_is_longer_than_the_clients_timeout(kind, live_queue):
    job = JobRef(live_queue.add(), live_queue.name, True)
    with proxied(live_queue.url) as (proxy, url):
        proxy.refuse, client = True, kind(url, timeout=0)
        waiting = asyncio.create_task(Either(client).result(job, timeout=60))
        await eventually(lambda: proxy.connections > 2 or waiting.done())

        live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE, result=b"7")
        proxy.refuse = False

        try:
            assert await waiting == 7
        finally:
            await client.aclose() if kind is AsyncClient else client.close()


@pytest.mark.parametrize(
    ("error", "timeout"), [(StoreUnavailable, None), (StoreUnavailable, 0), (StoreAccessDenied, 60)]
)
def test_wait_raises_an_error_of_redis_if_it_has_no_time_left_or_waiting_cannot_help(error, timeout):
    plan = wait_for_end(JobRef(str(uuid4()), "line", True), timeout)
    next(plan)

    with pytest.raises(error):
        plan.throw(error("no"))
