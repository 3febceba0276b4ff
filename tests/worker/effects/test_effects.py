"""Random workflows on real workers, while an operator, lost replies and deploys get in their way.

The seed fixes the programs; the timing differs from run to run. programs.py names the limits that they leave out.
Also left out: a failover of Redis, workers of an earlier release, and a worker that dies before it has stored a step.
"""

import json
import random
import signal
from contextlib import AsyncExitStack, suppress
from datetime import UTC, datetime

import pytest

from leaseforge import AsyncClient, JobNotFound, JobState, UniqueKeyTaken
from leaseforge.core.transitions.actions.jobs import restart_job
from leaseforge.core.transitions.outbox import follow_ups, messages
from leaseforge.core.transitions.steps import children
from leaseforge.store.scripts import SCRIPTS
from leaseforge_worker.loops import follow_up_forwarder, sweeper
from tests.support.audit import audit_all
from tests.support.leaseforge_processes import start_worker
from tests.support.proxy import first_tries, proxied
from tests.support.raw_client import raw_client
from tests.support.waiting import eventually
from tests.worker.effects import paging
from tests.worker.effects.operators import FAILED, OPEN, Operator
from tests.worker.effects.programs import NEXT_PAGE, QUEUES, Application, generate
from tests.worker.workers import a_worker

pytestmark = [pytest.mark.slow, pytest.mark.one_server]

PAST = datetime(2020, 1, 1, tzinfo=UTC)
ACTIONS_PER_FAMILY = 6
FAMILIES_PER_DEPLOY = 4


@pytest.fixture
def redis_client(redis_url):
    with raw_client(redis_url) as client:
        yield client


@pytest.fixture
def short_times(monkeypatch):
    monkeypatch.setattr(children, "CHECK_EVERY_MS", 50)
    monkeypatch.setattr(children, "LOST_AFTER_MS", 500)
    monkeypatch.setattr(sweeper, "LONGEST_S", 0.1)
    monkeypatch.setattr(follow_up_forwarder, "EVERY_S", 0.1)


@pytest.fixture
def lossy_url(redis_url, monkeypatch, chance):
    """Loses a quarter of the replies of children in other queues, and a few replies of Redis."""
    losses, receive = random.Random(chance.random()), messages.receive_replies_call

    def receive_some(queue, replies):
        return receive(queue, [reply for reply in replies if losses.random() > 0.25])

    monkeypatch.setattr(messages, "receive_replies_call", receive_some)
    with proxied(redis_url) as (proxy, url):
        # A worker that loses the reply of its start check exits, by design.
        start_check = SCRIPTS.load("layout_version").sha.encode()
        proxy.loses = lambda request: b"EVALSHA" in request and start_check not in request and losses.random() < 0.005
        yield url


class Run:
    """Two workers of different releases, and the families that they work on."""

    def __init__(self, client, operator, application, url):
        self.client = client
        self.operator = operator
        self.application = application
        self._url = url
        self._workers = []
        self._release = 0

    async def deploy(self):
        """Starts a worker with reordered code, and drains the oldest."""
        self._release += 1
        self._workers.append(stack := AsyncExitStack())
        flow = self.application.deploy(self._release)
        await stack.enter_async_context(a_worker(self._url, flow, queues="east=1,west=1", lease_s=120))
        await self.stop_workers(keep=2)

    async def stop_workers(self, *, keep=0):
        while len(self._workers) > keep:
            await self._workers.pop(0).aclose()

    async def start_family(self, path, queue):
        """Sends three requests with one unique key. The first has expired, so the second creates the job."""
        flow = self.application.deploy(0).using(queue=queue, unique=path)
        await self.client.enqueue(flow.using(expires=PAST).job("expired"))
        root, repeat = [await self.client.enqueue(flow.job(path)) for _ in range(2)]
        assert root.created
        assert not repeat.created or (await self.client.job(root)).state not in OPEN

    async def end_lease(self, ctx):
        await self.client.run(restart_job(ctx.job_id, action_id=f"restart-{ctx.fence}"))

    async def is_idle(self):
        await self.operator.send_signals()
        before = await self.client.queues()
        if any(queue.counts[state] for queue in before if queue.name in QUEUES for state in OPEN):
            return False
        return [queue.totals for queue in await self.client.queues()] == [queue.totals for queue in before]

    async def wait_for_progress(self):
        entries = self.application.ledger.entries
        wanted = len(entries) + 10
        await self._wait(lambda: len(entries) >= wanted or self.is_idle())

    async def wait_for_all_jobs(self):
        await self._wait(self.is_idle)

    async def _wait(self, condition):
        try:
            await eventually(condition, within_s=60, every_s=0.02)
        except AssertionError:
            left = [(job.id, job.queue, job.state, job.step) for job in await self.operator.jobs(*OPEN)]
            raise AssertionError(f"jobs do not end: {left}") from None


async def read_receipts(client):
    for queue in QUEUES:
        while (await client.run(follow_ups.forward_follow_ups(queue))).left:
            continue
    return [json.loads((await client.job(job.id)).payload) async for job in client.jobs("type:receipt")]


@pytest.mark.usefixtures("short_times")
@pytest.mark.parametrize("families", [12, pytest.param(100, marks=[pytest.mark.soak, pytest.mark.timeout(600)])])
async def test_no_stored_step_runs_again_and_every_job_ends(redis_url, redis_client, lossy_url, chance, families):
    application = Application()
    paths = [f"family{number}" for number in range(families)]
    application.programs |= {path: generate(chance) for path in paths}
    application.programs |= {path + NEXT_PAGE: generate(chance, levels=1) for path in paths[::2]}

    async with AsyncClient(redis_url) as client, AsyncExitStack() as stack:
        operator = Operator(client, redis_client, application.ledger, chance)
        run = Run(client, operator, application, lossy_url)
        application.end_lease = run.end_lease
        stack.push_async_callback(run.stop_workers)
        await run.deploy()
        for number, path in enumerate(paths):
            if number % FAMILIES_PER_DEPLOY == 0:
                await run.deploy()
            await run.start_family(path, QUEUES[number % 2])
            for _ in range(ACTIONS_PER_FAMILY):
                await run.wait_for_progress()
                await operator.act()
        await run.wait_for_all_jobs()
        for job in await operator.jobs(*FAILED):
            if job.attempts and not job.parent:
                with suppress(JobNotFound, UniqueKeyTaken):
                    await operator.retry(job)
        await run.wait_for_all_jobs()
        dead = await operator.jobs(JobState.DEAD)
        receipts = [tuple(receipt) for receipt in await read_receipts(client)]

    print(len(application.ledger.entries), "entries;", dict(operator.done))
    assert application.ledger.problems() == []
    assert [(job.id, job.error) for job in dead if job.reason != "step_failed"] == []
    pages = {(member.id, member.path) for member, _, _ in application.ledger.entries if member.path.endswith(NEXT_PAGE)}
    assert set() < pages <= {receipt[:2] for receipt in receipts}
    assert len(receipts) == len(set(receipts))
    assert len(application.ledger.entries) > 10 * families
    for queue in QUEUES:
        audit_all(redis_client, queue)


async def test_each_page_stores_its_follow_ups_once_despite_kills_and_lost_replies(redis_url, processes, tmp_path):
    """More workers die than one page would survive."""
    with proxied(redis_url) as (proxy, url):
        proxy.loses = first_tries(lambda request: b"\r\ncontinue\r\n" in request)
        async with AsyncClient(redis_url) as client:
            job = await client.enqueue(paging.crawl.job(str(tmp_path)))
            for deadly_page in (*paging.DEADLY_PAGES, None):
                worker = start_worker(
                    processes, url, paging.__name__, "--queues", QUEUES[0], "--lease", "2", wait=False
                )
                if deadly_page:
                    assert worker.wait(within_s=90) == -signal.SIGKILL

            assert await client.result(job, timeout=90) == paging.PAGES
            assert sorted(await read_receipts(client)) == list(range(1, paging.PAGES + 1))
            assert proxy.lost >= paging.PAGES - 1
