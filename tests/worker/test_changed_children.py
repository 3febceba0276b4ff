"""Which child a job of `call` or `map` gets after a retry, if its parent builds it in another way."""

import asyncio
import signal
import uuid
from dataclasses import dataclass, replace
from hashlib import sha256

import msgspec
import pytest
from pydantic import BaseModel, Field

from leaseforge import AsyncClient, Client, JobFailed, PermanentFailure, Steps, Worker, current_context, named_job, task
from leaseforge.model.steps import Child, StepError
from leaseforge.model.validation import new_job
from leaseforge.steps.child_matching import ChildJobs
from leaseforge.steps.children import open_wait
from leaseforge.testing import run_task
from leaseforge.testing.task_runner import build_claim
from tests.support.leaseforge_processes import start_worker
from tests.support.live_queue import LiveQueue
from tests.support.waiting import eventually
from tests.worker import step_tasks
from tests.worker.workers import a_worker, ended

PARENT = build_claim(new_job("parent"), 1, 0, 1, None)
ORDERS = ([0, 8, 16], [16, 8, 0])
"""These numbers collide in a small set, so their order there is the order of insertion."""


@dataclass
class Record:
    items: frozenset[int]


class Row(msgspec.Struct, array_like=True, tag=True):
    items: set[int]


class Model(BaseModel):
    items: set[int]
    note: str = ""


@task
def typed(items: set[int] | None = None, record: Record | None = None, models: list[Model] | None = None) -> None: ...


@task
def as_lists(items: dict[str, list[list[int]]]) -> None: ...


def inside_a_task(create):
    jobs = []
    run_task(task(name="creates")(lambda: jobs.append(create()))).raise_if_failed()
    return jobs[0]


def children(job, earlier=()):
    dead = [replace(child, state="dead", error=StepError("ValueError", "no receipt")) for child in earlier]
    return open_wait("pay", ChildJobs([job], is_call=True), 60, PARENT, dead).wait.children


@pytest.mark.parametrize(
    "create",
    [
        lambda items: typed.job(set(items)),
        lambda items: typed.job(record=Record(frozenset(items))),
        lambda items: typed.job(models=[Model(items=items)]),
        lambda items: named_job("untyped", {"items": [set(items)]}),
        lambda items: named_job("untyped", Row(set(items))),
        lambda items: named_job("untyped", {frozenset(items), frozenset({1, "a", None})}),
        lambda items: inside_a_task(lambda: as_lists.job({"nested": (set(items),)})),
    ],
)
def test_child_is_kept_if_only_the_order_of_a_set_differs(create):
    first, second = map(create, ORDERS)
    assert first.payload != second.payload

    earlier = children(first)

    assert children(second, earlier) == earlier


def test_child_is_replaced_if_the_order_of_a_list_differs():
    first, second = (named_job("untyped", {"items": items, "set": {1}}) for items in ORDERS)

    earlier = children(first)

    assert children(second, earlier) != earlier


def test_child_is_kept_with_the_digest_of_rc3():
    earlier = (Child("old", "default", digest=sha256(b'typed {"items":[8,0,16]}').hexdigest()[:16]),)

    assert children(typed.job(set([8, 0, 16])), earlier) == earlier  # noqa: C405 - a literal may have another order


@pytest.mark.slow
def test_child_with_a_set_pays_once_on_workers_with_different_hash_seeds(redis_url, processes, tmp_path):
    file = tmp_path / "notes"
    with Client(redis_url) as client:
        job = client.enqueue(step_tasks.pay_through_child.job(str(file)))

        def start(seed):
            return start_worker(processes, redis_url, "tests.worker.step_tasks", env={"PYTHONHASHSEED": seed})

        first = start("1")
        with pytest.raises(JobFailed):
            client.result(job, timeout=60)
        first.signal(signal.SIGTERM)
        first.wait()
        start("2")
        client.retry(job)

        client.result(job, timeout=60)
    assert step_tasks.notes(file) == ["paid", "flaky", "flaky"]


class Order(BaseModel):
    id: uuid.UUID = Field(default_factory=uuid.uuid4)


@pytest.mark.slow
@pytest.mark.parametrize("has_paid", [True, False])
@pytest.mark.parametrize("change", ["payload", "queue"])
async def test_changed_child_is_replaced_and_the_log_names_its_finished_steps(store, redis_url, change, has_paid):
    runs, fixed_order = [], Order()

    @task
    def pay(order: Order) -> str:
        runs.append(job := current_context().job)
        if has_paid:
            Steps().run("pay", int)
        if len(runs) == 1:
            raise PermanentFailure("no receipt")
        return job.queue

    @task
    def parent() -> str:
        queue = "other" if runs and change == "queue" else "default"
        return Steps().call("child", pay.using(queue=queue).job(Order() if change == "payload" else fixed_order))

    async with AsyncClient(redis_url) as client, a_worker(redis_url, parent, pay, queues="default,other"):
        job = await client.enqueue(parent.job())
        await ended(store, job.id)
        await client.retry(job)

        assert await client.result(job, timeout=30) == ("other" if change == "queue" else "default")
        old, new = runs
        assert old.id != new.id
        expected = (
            f"step 'child' replaces child {old.id}, because its arguments or queue have changed. "
            "It had finished 1 step, which a new child may repeat"
        )
        assert [line.text for line in await client.job_log(job)] == [expected] * has_paid


@pytest.mark.slow
async def test_changed_child_that_completes_after_its_cancellation_is_not_replaced(redis_url):
    runs, may_end = [], asyncio.Event()

    @task
    async def pay(order: Order) -> str:
        runs.append(current_context().job.id)
        await may_end.wait()
        return "paid"

    @task
    def parent() -> dict[str, str]:
        return Steps().map("pay", {"ada": pay.job(Order())})

    async def has_made_another_attempt() -> bool:
        found = await client.job(job)
        return found.attempts > 1 and found.state != "running"

    async with AsyncClient(redis_url) as client, a_worker(redis_url, parent, pay):
        job = await client.enqueue(parent.job())
        await eventually(lambda: runs)
        await client.cancel(job, interrupt=False)
        await client.requeue(job)
        await eventually(has_made_another_attempt)
        may_end.set()

        assert await client.result(job, timeout=30) == {"ada": "paid"}
    assert len(runs) == 1


@pytest.mark.slow
@pytest.mark.parametrize("count", [1, 201])
def test_changed_children_that_an_operator_has_retried_are_not_replaced(redis_url, count):
    paid, is_down = [], True

    @task(queue="payments")
    def pay(customer: int, order: Order) -> int:
        Steps().run("pay", paid.append, customer)
        if is_down:
            raise PermanentFailure("no receipt")
        return customer

    @task
    def parent() -> dict[int, int]:
        return Steps().map("pay", {customer: pay.job(customer, Order()) for customer in range(count)})

    with Client(redis_url) as client:
        job = client.enqueue(parent.job())
        Worker([parent, pay], redis_url=redis_url).run_until_idle()
        is_down = False
        for child in client.steps(job)[0].children:
            client.retry(child.id)
        client.retry(job)
        Worker([parent], redis_url=redis_url).run_until_idle()
        Worker([parent, pay], redis_url=redis_url).run_until_idle()

        assert client.result(job, timeout=0) == {customer: customer for customer in range(count)}
    assert sorted(paid) == list(range(count))


@pytest.mark.slow
@pytest.mark.parametrize("has_lost_its_worker", [False, True])
def test_changed_child_is_replaced_after_its_cancellation_has_arrived(redis_url, has_lost_its_worker):
    queue = "without-worker"

    @task
    def pay() -> str:
        return current_context().job.queue

    @task
    def parent() -> str:
        return Steps().call("pay", pay.using(queue=queue).job())

    with Client(redis_url) as client, LiveQueue(redis_url, queue) as old:
        job = client.enqueue(parent.job())
        Worker([parent], redis_url=redis_url).run_until_idle()
        if has_lost_its_worker:
            old.expire(old.claim_one().id)
        client.cancel(job, interrupt=False)
        client.requeue(job)
        queue = "default"
        Worker([parent, pay], redis_url=redis_url).run_until_idle(skip_delays=True)

        assert client.result(job, timeout=0) == "default"
        assert client.queue(old.name).counts["ready"] == 0
