"""A job starts with its program's settings. Nothing that it sets in context variables shows in another job."""

import asyncio
import contextvars
import decimal
from contextlib import asynccontextmanager
from dataclasses import dataclass

import pytest

from leaseforge import App, Worker, task
from leaseforge.testing import EagerClient, run_task
from tests.support.leaseforge_processes import LEASEFORGE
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


def run_as_program(run):
    customer.set("shop")
    with decimal.localcontext(prec=50):
        return run(), (customer.get(), decimal.getcontext().prec)


@pytest.mark.parametrize("swaps", [in_thread, in_coroutine], ids=lambda swaps: swaps.name)
async def test_a_worker_inside_a_program_has_its_precision(redis_url, store, swaps):
    ids = await enqueue(store, *many(swaps.name, 2))

    with decimal.localcontext(prec=50), Worker([swaps], redis_url=redis_url, concurrency=1):
        assert [(await ended(store, job_id)).result for job_id in ids] == [b"[null,50]"] * 2


@pytest.mark.parametrize(
    ("swaps", "seen"),
    [(in_thread, None), (in_coroutine, "shop"), (task(isolate=True)(swap_customer), "shop")],
    ids=["thread", "coroutine", "isolated"],
)
def test_run_task_and_eager_mode_have_the_precision_of_the_caller(swaps, seen):
    def run():
        eager = EagerClient()
        return run_task(swaps.job()).result, eager.result(eager.enqueue(swaps.job()))

    assert contextvars.Context().run(run_as_program, run) == (((seen, 50), [None, 50]), ("shop", 50))


SHOP = """
import contextvars, decimal, os
from leaseforge import task
from leaseforge.celery import Celery, signals

customer = contextvars.ContextVar("customer", default=None)
decimal.getcontext().rounding = decimal.ROUND_HALF_UP
app = Celery("shop", worker_pool=os.environ["POOL"], worker_concurrency=1)

@signals.worker_process_init.connect
def set_up(**_):
    customer.set("shop")
    decimal.getcontext().prec = 3

def swap():
    before = customer.get(), str(decimal.Decimal("2.665") * 1)
    customer.set("ada")
    decimal.getcontext().prec = 1
    return before

in_pool = app.task(name="in_pool")(swap)
in_thread = task(name="in_thread")(swap)
"""


@pytest.mark.parametrize(
    ("pool", "expected"),
    [
        ("prefork", {"in_pool": b'["shop","2.67"]'}),
        ("threads", dict.fromkeys(["in_pool", "in_thread"], b'[null,"2.67"]')),
    ],
)
async def test_only_a_child_process_passes_on_all_variables(redis_url, store, processes, tmp_path, pool, expected):
    (tmp_path / "shop.py").write_text(SHOP)
    ids = {name: await enqueue(store, *many(name, 2, {})) for name in expected}
    env = {"LEASEFORGE_REDIS_URL": redis_url, "LEASEFORGE_METRICS_ADDR": "off", "POOL": pool}

    processes([*LEASEFORGE, "worker", "shop", "--queues", "default"], cwd=tmp_path, env=env)

    for name, result in expected.items():
        assert [(await ended(store, job_id)).result for job_id in ids[name]] == [result] * 2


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
