"""When a busy worker polls for wake tokens, and for which queues."""

import asyncio

import pytest

from leaseforge.common.redis_url import parse_redis_url
from leaseforge.model.errors import StoreUnavailable
from leaseforge_worker.claiming import poller as poller_module
from leaseforge_worker.claiming.poller import TokenPoller
from leaseforge_worker.jobs.claimed_jobs import ClaimedJobs
from leaseforge_worker.queue_order import parse_queues
from leaseforge_worker.running.slots import Slots
from leaseforge_worker.runtime.periodic import end_tasks
from tests.support.waiting import eventually
from tests.worker.builders import Clock, claimed, claimed_job


class BusyWorker:
    """Has work in the queue `b` only. It is its own store: a test puts the answers to its polls."""

    def __init__(self, queues, url):
        self.address, self.answers = parse_redis_url(url), asyncio.Queue()
        self.clock, self.polls, self.woken = Clock(), [], {}
        selection = parse_queues(queues)
        self.slots = Slots(count=2, batch_size=10, selection=selection, claimed_jobs=ClaimedJobs())
        for queue in selection.names:
            self.slots.add_queue(queue, asyncio.Event())
            self.slots.admit(queue, [], reserved=0, more=100 * (queue == "b"))
        self.poller = TokenPoller(store=self, slots=self.slots, wake=self.woken.__setitem__, clock=self.clock)

    async def take_wake_tokens(self, queues):
        self.polls.append(queues)
        if isinstance(answer := await self.answers.get(), Exception):
            raise answer
        return answer


@pytest.fixture
async def busy():
    tasks = []

    def start(queues="a,b,c", url="redis://127.0.0.1"):
        worker = BusyWorker(queues, url)
        tasks.append(asyncio.create_task(worker.poller.run()))
        return worker

    yield start
    await end_tasks(tasks)


@pytest.mark.parametrize(("queues", "polls"), [("a,b,c", [["a"]]), ("a=1,b=1,c=1", [["a", "c"]]), ("b,a", [])])
async def test_claim_looks_at_the_queues_that_could_come_first(busy, queues, polls):
    worker = busy(queues)
    worker.answers.put_nowait({})

    await worker.poller.wait_for_poll("b")

    assert worker.polls == polls


@pytest.mark.parametrize(
    ("url", "count", "has_batches_ahead", "fresh_s"),
    [
        ("redis://127.0.0.1", 50, False, 0.005),
        ("redis://127.0.0.1", 50, True, 0.02),
        ("redis://127.0.0.1", 500, False, 0.05),
        ("cluster://127.0.0.1", 50, False, 0.1),
    ],
)
@pytest.mark.parametrize("is_due", [False, True])
async def test_queues_that_were_just_seen_need_no_poll(
    busy, monkeypatch, url, count, has_batches_ahead, fresh_s, is_due
):
    rivals = [f"a{number}" for number in range(count)]
    worker = busy(",".join([*rivals, "b"]), url)
    monkeypatch.setattr(worker.slots, "claims_batches_ahead", lambda _queue: has_batches_ahead)
    worker.poller.note_seen(*rivals, at=worker.clock())
    worker.clock.now += fresh_s + (0.001 if is_due else -0.001)

    assert worker.poller.note_claim("b") is is_due


async def test_queue_in_a_wait_needs_no_poll_unless_the_wait_has_just_begun(busy):
    worker = busy()
    with worker.poller.watching(["a"]):
        assert worker.poller.note_claim("b")
        worker.clock.now += 1
        assert not worker.poller.note_claim("b")


async def test_full_worker_takes_no_token(busy):
    worker = busy()
    worker.slots.reserve("b")

    assert not worker.poller.note_claim("b")


@pytest.mark.parametrize(
    ("answer", "woken"), [({"c": 7}, {"c": 7}), (StoreUnavailable("reply lost"), {"a": 1, "c": 1})]
)
async def test_each_token_that_may_have_been_taken_wakes_its_queue(busy, answer, woken):
    worker = busy("a=1,b=1,c=1")
    worker.answers.put_nowait(answer)

    await worker.poller.wait_for_poll("b")

    assert worker.woken == woken


async def test_claims_go_on_beside_a_poll_that_hangs(busy, monkeypatch):
    monkeypatch.setattr(poller_module, "PATIENCE_S", 0.001)
    worker = busy()

    for _ in range(3):
        await worker.poller.wait_for_poll("b")
        worker.clock.now += 1
    worker.answers.put_nowait({"a": 1})

    await eventually(lambda: worker.woken == {"a": 1})
    assert worker.polls == [["a"]]


@pytest.mark.parametrize(("handler_s", "age_s", "claims"), [(0.1, 9, 1), (1.0, 0.06, 1), (1.0, 0.2, 0)])
async def test_one_claim_may_leave_during_a_distant_poll(busy, monkeypatch, handler_s, age_s, claims):
    monkeypatch.setattr(poller_module, "PATIENCE_S", 600)
    worker, left = busy(), []
    worker.slots.observe_claim(0.03)
    job = claimed_job(worker.clock, claimed(queue="b"))
    job.started_at, job.ended_at = worker.clock(), worker.clock() + handler_s
    worker.slots.free(job)
    worker.poller.note_seen("a", at=worker.clock() - age_s)

    async def claim_twice():
        for _ in range(2):
            await worker.poller.wait_for_poll("b")
            left.append(worker.poller.note_claim("b"))

    claiming = asyncio.create_task(claim_twice())
    await eventually(lambda: worker.polls)

    assert len(left) == claims
    await end_tasks([claiming])
