"""Nothing that one job sets in context variables shows in another job, or in the worker's own code."""

import asyncio
import contextvars
import decimal
from contextlib import asynccontextmanager
from dataclasses import dataclass

import pytest

from leaseforge import App, Worker, task
from tests.worker.workers import a_worker, ended, enqueue, many

pytestmark = pytest.mark.slow

customer = contextvars.ContextVar("customer", default=None)


def swap_customer():
    before = customer.get(), decimal.getcontext().prec
    customer.set("ada")
    decimal.getcontext().prec = 2
    return before


@task
def in_thread():
    return swap_customer()


@task
async def in_coroutine():
    return swap_customer()


@task
async def in_executor():
    return await asyncio.get_running_loop().run_in_executor(None, swap_customer)


@pytest.mark.parametrize("swaps", [in_thread, in_coroutine, in_executor], ids=lambda swaps: swaps.name)
async def test_a_job_does_not_see_what_earlier_jobs_have_set(redis_url, store, swaps):
    ids = await enqueue(store, *many(swaps.name, 5))

    with Worker([swaps], redis_url=redis_url, concurrency=1, app=App(lifespan=use_decimal)):
        results = {(await ended(store, job_id)).result for job_id in ids}

    assert results == {b"[null,28]"}


async def test_coroutines_start_with_the_precision_that_the_worker_has_set(running):
    with decimal.localcontext(prec=50):
        runner = running(in_coroutine)

    assert [(await runner.settlement("in_coroutine")).result for _ in range(2)] == [b"[null,50]"] * 2


@asynccontextmanager
async def use_decimal():
    decimal.getcontext()
    yield


@dataclass
class Order:
    def __post_init__(self):
        self.seen = customer.get()


async def test_the_payload_of_the_next_job_is_not_decoded_in_the_variables_of_the_last(redis_url, store):
    @task
    async def sells(order: Order):
        customer.set("ada")
        return order.seen

    ids = await enqueue(store, *many("sells", 20, {"order": {}}))

    async with a_worker(redis_url, sells, concurrency=1):
        assert {(await ended(store, job_id)).result for job_id in ids} == {None}
