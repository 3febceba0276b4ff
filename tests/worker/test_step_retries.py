"""An operator's retry repeats no finished work, in whole workers on a real server."""

import asyncio
import uuid
from collections import Counter
from contextlib import suppress
from functools import partial

import pytest
from structlog.testing import capture_logs

from leaseforge import (
    AsyncClient,
    AsyncSteps,
    JobFailed,
    JobNotFound,
    JobState,
    PermanentFailure,
    SignalConflict,
    StepFailed,
    Steps,
    StepTimeout,
    current_context,
    task,
)
from leaseforge.core.transitions.steps import children as checks
from leaseforge.core.transitions.steps.calls import skip_step
from leaseforge.model.errors import ScriptFault, StoreUnavailable
from tests.worker.test_steps import waiting
from tests.worker.workers import a_worker, all_ended, ended, until

pytestmark = pytest.mark.slow


@pytest.fixture
async def client(redis_url):
    async with AsyncClient(redis_url) as client:
        yield client


class Payouts:
    """A parent that pays each account in a child. The transfer to an account in `broken` fails."""

    def __init__(self, queue):
        self.effects, self.broken, self.ids = Counter(), {"bob"}, {}

        def transfer(account):
            if account in self.broken:
                raise PermanentFailure("closed")
            self.effects[f"transfer {account}"] += 1

        @task(queue=queue)
        def pay(account: str) -> str:
            self.ids.setdefault(account, set()).add(current_context().job_id)
            steps = Steps()
            steps.run("reserve", self.effects.update, [f"reserve {account}"])
            steps.run("transfer", transfer, account)
            return account

        @task
        def pay_all(accounts: list[str]) -> list[str]:
            return Steps().map("pay", [pay.job(account) for account in accounts])

        self.pay, self.pay_all = pay, pay_all

    def once(self, *accounts):
        return {f"{effect} {account}": 1 for effect in ("reserve", "transfer") for account in accounts}


@pytest.mark.parametrize("queue", ["default", "children"])
@pytest.mark.parametrize("first", ["nothing", "retry child", "retry and await child", "delete child"])
async def test_retry_of_a_parent_continues_its_child(store, redis_url, client, queue, first):
    payouts = Payouts(queue)
    async with a_worker(redis_url, payouts.pay, payouts.pay_all, queues="default,children"):
        job = await client.enqueue(payouts.pay_all.job(["ada", "bob"]))
        assert (await ended(store, job.id)).reason == "step_failed"
        payouts.broken.clear()
        [child] = payouts.ids["bob"]
        if first != "nothing":
            await (client.delete if first == "delete child" else client.retry)(child)
        if first == "retry and await child":
            await client.result(child, timeout=30)
        await client.retry(job)

        assert await client.result(job, timeout=30) == ["ada", "bob"]
        assert (await all_ended(store, 2 + (queue == "default"), queue=queue)).keys() == {"completed"}
    # A deleted child loses its steps.
    assert payouts.effects == payouts.once("ada", "bob") | {"reserve bob": 1 + (first == "delete child")}
    assert payouts.ids["bob"] == {child}


@pytest.mark.parametrize("is_leaf_retried", [False, True])
async def test_retry_of_the_root_continues_a_whole_tree(store, redis_url, client, is_leaf_retried):
    payouts = Payouts("children")

    @task(queue="children")
    def root() -> list[str]:
        return Steps().call("payouts", payouts.pay_all.job(["ada", "bob"]))

    async with a_worker(redis_url, root, payouts.pay, payouts.pay_all, queues="default,children"):
        job = await client.enqueue(root.job())
        await ended(store, job.id)
        payouts.broken.clear()
        if is_leaf_retried:
            await client.retry(*payouts.ids["bob"])
        await client.retry(job)

        assert await client.result(job, timeout=30) == ["ada", "bob"]
    assert payouts.effects == payouts.once("ada", "bob")


async def test_retry_after_the_deadline_continues_the_cancelled_child(store, redis_url, client):
    charges = []

    @task
    def child() -> str:
        steps = Steps()
        steps.run("charge", charges.append, 1)
        return steps.wait_for("go", str)

    @task
    def parent() -> str:
        return Steps().call("child", child.job())

    async with a_worker(redis_url, parent, child):
        job = await client.enqueue(parent.job())
        await waiting(store, job, "children")
        [first] = (await client.steps(job))[0].children
        await waiting(store, first, "signal")
        await store.run(skip_step(job.id, "child"))
        assert (await ended(store, first.id)).state is JobState.CANCELLED
        await ended(store, job.id)
        await client.retry(job)
        await waiting(store, job, "children")
        await client.signal(first.id, "go", "now")

        assert (await client.result(job, timeout=30), charges) == ("now", [1])


async def test_retry_with_a_corrected_payload_starts_only_the_new_jobs(store, redis_url, client):
    payouts = Payouts("children")
    async with a_worker(redis_url, payouts.pay, payouts.pay_all, queues="default,children"):
        job = await client.enqueue(payouts.pay_all.job(["ada", "bob", "cy"]))
        await ended(store, job.id)

        await client.retry(job, payload={"accounts": ["ada", "bo", "di"]})

        assert await client.result(job, timeout=30) == ["ada", "bo", "di"]
    assert payouts.effects == payouts.once("ada", "bo", "cy", "di") | {"reserve bob": 1}


async def test_stored_step_gives_the_next_step_all_attempts(store, redis_url, client):
    calls = Counter()

    def fail_once(name):
        calls[name] += 1
        if calls[name] == 1:
            raise ConnectionError

    @task(max_attempts=2, retry_delay=0)
    def order() -> None:
        for name in ("charge", "ship"):
            Steps().run(name, fail_once, name)

    async with a_worker(redis_url, order):
        await client.result(await client.enqueue(order.job()), timeout=30)

    assert calls == {"charge": 2, "ship": 2}


@pytest.mark.parametrize(("error", "outcome"), [(StoreUnavailable, "snoozed"), (ScriptFault, "failed")])
async def test_outage_during_the_retry_of_children_uses_no_attempt(
    store, redis_url, client, monkeypatch, error, outcome
):
    def fail_once(*_args, **_options):
        monkeypatch.undo()
        raise error("no reply")

    payouts = Payouts("children")
    async with a_worker(redis_url, payouts.pay, payouts.pay_all, queues="default,children", retry_delay_s=0.01):
        job = await client.enqueue(payouts.pay_all.job(["bob"]))
        await ended(store, job.id)
        payouts.broken.clear()
        monkeypatch.setattr(checks, "retry_children_call", fail_once)
        await client.retry(job)

        assert await client.result(job, timeout=30) == ["bob"]
    attempt = (await client.job(job)).history[-1]
    assert (attempt.outcome, attempt.error.message) == (outcome, "the children cannot be retried: no reply")
    assert payouts.effects == payouts.once("bob")


async def test_parent_goes_on_if_its_child_is_cancelled_in_a_queue_without_workers(
    store, redis_url, client, monkeypatch
):
    monkeypatch.setattr(checks, "CHECK_EVERY_MS", 0)
    payouts = Payouts("mial")
    with capture_logs() as lines:
        async with a_worker(redis_url, payouts.pay_all, lease_s=1):
            job = await client.enqueue(payouts.pay_all.job(["ada"]))
            await waiting(store, job, "children")
            [step] = await client.steps(job)
            await until(partial(_cancel, client, step.children[0].id))

            assert (await ended(store, job.id)).error.kind == "cancelled"
    assert [line["jobs"] for line in lines if line["event"] == "child_outcomes_found"] == [1]


async def _cancel(client, job_id):
    with suppress(JobNotFound):  # it is still in the outbox
        await client.cancel(job_id)
        return True


async def test_retry_removes_all_parallel_failures(store, redis_url, client):
    calls, is_broken = Counter(), True

    async def send(number):
        calls[number] += 1
        await asyncio.sleep(0)
        if is_broken and number:
            raise PermanentFailure("down")

    @task
    async def send_all() -> None:
        steps = AsyncSteps()
        await asyncio.gather(*(steps.run(f"send {number}", send, number) for number in range(4)))

    async with a_worker(redis_url, send_all):
        job = await client.enqueue(send_all.job())
        await ended(store, job.id)
        is_broken = False
        await client.retry(job)

        await client.result(job, timeout=30)
    assert calls == {0: 1, 1: 2, 2: 2, 3: 2}


@pytest.mark.parametrize("is_converted", [False, True])
async def test_retry_that_changes_nothing_says_why_and_names_from_step(store, redis_url, client, is_converted):
    errors = [PermanentFailure("x" * 2000)]

    def ship():
        if errors:
            raise errors.pop()

    @task
    def order() -> None:
        steps = Steps()
        try:
            steps.run("ship", ship)
        except StepFailed:
            if is_converted:
                raise PermanentFailure("no courier") from None
            steps.run("alert", int)
            raise

    async with a_worker(redis_url, order):
        job = await client.enqueue(order.job())
        assert "from_step" not in (await ended(store, job.id)).error.message
        await client.retry(job)
        with pytest.raises(JobFailed, match=r"went on after it.* order job with from_step='ship'"):
            await client.result(job, timeout=30)

        await client.retry(job, from_step="ship")
        await client.result(job, timeout=30)


@pytest.mark.parametrize("signal", [None, "parcel"])
async def test_corrected_signal_replaces_one_that_did_not_fit(store, redis_url, client, signal):
    @task
    def order() -> str:
        steps = Steps()
        parcel = steps.wait_for("picked up", str, signal=signal)
        steps.wait_for("done")
        return parcel

    name = signal or "picked up"
    async with a_worker(redis_url, order):
        job = await client.enqueue(order.job())
        await client.signal(job, name, 12345)
        for _ in range(2):
            assert (await ended(store, job.id)).reason == "bad_step"
            [step] = await client.steps(job)
            assert (step.signal, step.value_type, step.rejection) == (name, "str", "Expected `str`, got `int`")
            await client.retry(job)
        await client.signal(job, name, "12345")
        if await until(lambda: _resting_state(client, job)) == "dead":  # the signal came after the attempt
            await client.retry(job)
        await waiting(store, job, "signal")

        with pytest.raises(SignalConflict):
            await client.signal(job, name, "other")
        await client.signal(job, "done")
        assert await client.result(job, timeout=30) == "12345"


async def _resting_state(client, job):
    state = (await client.job(job)).state
    return state if state in ("dead", "scheduled") else None


async def test_retry_with_a_fixed_type_accepts_the_stored_signal_for_good(store, redis_url, client):
    expected = str

    @task(max_attempts=1)
    def order() -> None:
        Steps().wait_for("picked up", expected)
        raise ValueError("after the signal")

    async with a_worker(redis_url, order):
        job = await client.enqueue(order.job())
        await client.signal(job, "picked up", 12345)
        await ended(store, job.id)
        expected = int
        await client.retry(job)

        assert (await ended(store, job.id)).error.kind == "ValueError"
    with pytest.raises(SignalConflict):
        await client.signal(job, "picked up", 6)


async def test_loop_of_waits_gets_one_signal_in_any_turn(store, redis_url, client):
    @task
    def trial() -> tuple[int, int]:
        steps = Steps()
        for day, timeout in enumerate([0, 0, 3600]):
            try:
                return day, steps.wait_for(f"day {day}", int, signal="paid", timeout=timeout)
            except StepTimeout:
                steps.run(f"remind {day}", int)

    async def is_in_last_turn():
        return len(await client.steps(job)) == 5

    async with a_worker(redis_url, trial):
        job = await client.enqueue(trial.job())
        await until(is_in_last_turn)
        await client.signal(job, "paid", 990)

        assert await client.result(job, timeout=30) == (2, 990)


async def test_step_enqueues_a_job_once_and_returns_its_handle(store, redis_url, client, monkeypatch):
    monkeypatch.setenv("LEASEFORGE_REDIS_URL", redis_url)

    @task
    def welcome(user: str) -> uuid.UUID:
        return uuid.UUID(int=7)

    @task
    def sign_up() -> int:
        steps = Steps()
        mail = steps.run("welcome", welcome.enqueue, "ada")
        steps.sleep("nap", 0)
        return mail.result(timeout=30).int

    async with a_worker(redis_url, welcome, sign_up):
        job = await client.enqueue(sign_up.job())

        assert await client.result(job, timeout=30) == 7
        assert await all_ended(store, 2) == {JobState.COMPLETED: 2}
