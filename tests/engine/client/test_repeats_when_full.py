"""A repeated call runs no job twice, although a nearly full Redis has removed the jobs that completed in between."""

import asyncio
import copy
import pickle
from contextlib import contextmanager
from dataclasses import replace

import pytest

from leaseforge import (
    AsyncClient,
    Client,
    JobNotFound,
    JournalLate,
    StoreFull,
    StoreUnavailable,
    TooManyQueues,
    named_job,
)
from leaseforge.client import acknowledged
from leaseforge.core.transitions.actions.journal_setting import enable_journal, wait_for_postgres
from leaseforge.core.transitions.enqueue import calls as enqueue
from leaseforge.core.transitions.outbox.follow_ups import forward_follow_ups
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model import limits
from tests.engine.test_memory_full import full_server  # noqa: F401
from tests.engine.test_memory_short import queue  # noqa: F401
from tests.support.bulk_rounds import Runner
from tests.support.live_queue import LiveQueue, settlement
from tests.support.memory import fill_to, sweep_all

pytestmark = pytest.mark.slow


@pytest.fixture
def line(queue, monkeypatch):  # noqa: F811
    monkeypatch.setattr(limits, "MAX_BULK", 10)
    return queue


@pytest.fixture
def client(line):
    with Client(line.url) as client:
        yield client


def make_jobs(number=120, **options):
    return [named_job("work", "x" * 20_000, queue="line", **options) for _ in range(number)]


@contextmanager
def filling_halfway(line):
    """The block must raise StoreFull after it has stored some of 120 jobs."""
    line.run(enqueue.enqueue_jobs([named_job("work", queue="loads-the-scripts", tags=["a"])]))
    fill_to(line, 0.96)
    with pytest.raises(StoreFull):
        yield
    line.raw.config_set("maxmemory", 0)
    assert 10 <= len(line.ready()) < 100


def run_and_remove(line):
    """Completes the ready jobs, and lets Redis remove them at 96 %. Returns their ids."""
    claims = line.claim(100)
    line.exchange(0, [settlement(claim, Outcome.COMPLETE) for claim in claims])
    ids = [claim.id for claim in claims]
    line.age("completed", ids[1:], 14_000)
    line.age("completed", ids[:1], 15_000)
    fill_to(line, 0.96)
    sweep_all(line)
    line.raw.config_set("maxmemory", 0)
    with pytest.raises(JobNotFound):
        line.job(ids[0])
    return ids


@pytest.mark.parametrize("how", ["list", "generator", "asyncio"])
def test_a_list_that_is_repeated_after_store_full_runs_each_job_once(line, client, how):
    jobs, async_client = make_jobs(), AsyncClient(line.url)
    with asyncio.Runner() as runner:
        enqueue_all = {
            "list": lambda: client.enqueue_many(jobs),
            "generator": lambda: client.enqueue_many(job for job in jobs),
            "asyncio": lambda: runner.run(async_client.enqueue_many(jobs)),
        }[how]
        with filling_halfway(line):
            enqueue_all()
        ran = run_and_remove(line)

        refs = enqueue_all()
        runner.run(async_client.aclose())

    assert ran + line.ready() == [ref.id for ref in refs] == [job.id for job in jobs]
    assert [ref.id for ref in refs if ref.created] == line.ready()


def test_jobs_stay_remembered_while_the_repeats_fail(line, client, monkeypatch):
    def fail(*_, **__):
        raise StoreUnavailable("down")

    jobs, ran = make_jobs(200), []
    for _ in range(2):
        with filling_halfway(line):
            client.enqueue_many(jobs)
        ran += run_and_remove(line)
    with monkeypatch.context() as patch, pytest.raises(StoreUnavailable):  # noqa: PT012
        patch.setattr(enqueue, "store_jobs", fail)
        client.enqueue_many(jobs)

    client.enqueue_many(jobs)

    assert ran + line.ready() == [job.id for job in jobs]


@pytest.mark.parametrize("reason", ["success", "time", "number", "idempotency key"])
def test_jobs_that_the_client_does_not_remember_are_stored_again_after_a_loss(line, client, monkeypatch, reason):
    jobs = make_jobs()
    if reason == "idempotency key":
        jobs = [replace(job, idempotency_key=job.id) for job in jobs]
    if reason in ("time", "number"):
        monkeypatch.setattr(acknowledged, "REMEMBER_S" if reason == "time" else "MAX_JOBS", 0)
    with filling_halfway(line):
        client.enqueue_many(jobs)
    if reason == "success":
        client.enqueue_many(jobs)
    line.raw.flushdb()

    client.enqueue_many(jobs)

    assert line.ready() == [job.id for job in jobs]


@pytest.mark.parametrize("how", ["purge", "delete", "bulk"])
def test_jobs_that_the_program_has_deleted_are_stored_again(line, client, how):
    jobs = make_jobs()
    with filling_halfway(line):
        client.enqueue_many(jobs)
    if how == "purge":
        client.purge("line")
    elif how == "delete":
        assert all(map(client.delete, line.ready()))
    else:
        runner = Runner(line)
        runner.finish(client.run_bulk(runner.collect(runner.create("delete", state="ready"))))
    assert line.ready() == []

    client.enqueue_many(jobs)

    assert line.ready() == [job.id for job in jobs]


@pytest.mark.parametrize("how", ["purge", "delete"])
async def test_jobs_that_an_async_client_has_deleted_are_stored_again(line, how):
    jobs = make_jobs()
    async with AsyncClient(line.url) as client:
        with filling_halfway(line):
            await client.enqueue_many(jobs)
        assert await (client.purge("line") if how == "purge" else client.delete(jobs[0].id))

        await client.enqueue_many(jobs)

    assert len(line.ready()) == len(jobs)


def test_jobs_stay_remembered_if_the_program_deletes_others_to_make_room(line, client):
    jobs, runner = make_jobs(), Runner(line)
    line.kill(line.add())
    with filling_halfway(line):
        client.enqueue_many(jobs)
    ran = run_and_remove(line)
    client.purge("loads-the-scripts")
    client.delete(line.add())
    runner.finish(client.run_bulk(runner.collect(runner.create("delete", state="dead"))))

    client.enqueue_many(jobs)

    assert ran + line.ready() == [job.id for job in jobs]


@pytest.mark.parametrize("duplicate", [copy.deepcopy, lambda client: pickle.loads(pickle.dumps(client))])
async def test_an_unused_async_client_can_be_copied(line, duplicate):
    async with duplicate(AsyncClient(line.url)) as client:
        [job] = await client.enqueue_many(make_jobs(1))

    assert line.ready() == [job.id]


def test_another_error_makes_the_client_remember_nothing(line, client, monkeypatch):
    monkeypatch.setattr(limits, "MAX_QUEUES", 1)
    jobs = make_jobs(10)
    with pytest.raises(TooManyQueues):
        client.enqueue_many([*jobs, named_job("work", queue="second")])
    line.raw.flushdb()

    client.enqueue_many(jobs)

    assert len(line.ready()) == 10


def test_remembered_jobs_still_wait_for_postgres(line, client, monkeypatch):
    monkeypatch.setattr(enqueue, "wait_for_postgres", lambda queues: wait_for_postgres(queues, timeout_s=0))
    line.run(enable_journal(max_entries=1000, when_full="accept"))
    jobs = make_jobs(durability="journal")
    with filling_halfway(line):
        client.enqueue_many(jobs)

    with pytest.raises(JournalLate):
        client.enqueue_many(jobs[:10])


@pytest.mark.parametrize("how", ["batch", "add_to_batch", "add_to_batch with a key"])
def test_a_batch_that_is_repeated_after_store_full_runs_each_member_once(line, client, how):
    jobs, then = make_jobs(), named_job("report", queue="home")
    if how != "batch":
        client.batch([named_job("work", queue="home", delay=3600)], then=then)
    enqueue_all = {
        "batch": lambda: client.batch(jobs, then=then),
        "add_to_batch": lambda: client.add_to_batch(then.id, jobs),
        "add_to_batch with a key": lambda: client.add_to_batch(then.id, jobs, idempotency_key="more"),
    }[how]
    with filling_halfway(line):
        enqueue_all()
    ran = run_and_remove(line)

    enqueue_all()

    assert ran + line.ready() == [job.id for job in jobs]
    assert client.job(then.id).members.open == len(line.ready()) + (how != "batch")


def test_an_idempotency_key_outlives_its_job(line, client):
    jobs = [replace(job, idempotency_key=job.id) for job in make_jobs(20)]
    client.enqueue_many(jobs)
    run_and_remove(line)

    with Client(line.url) as other:
        assert [ref.created for ref in other.enqueue_many(jobs)] == [False] * 20


def test_a_follow_up_that_is_forwarded_again_does_not_run_again(line):
    with LiveQueue(line.url, "parents") as parents:
        parents.add()
        parents.settle(parents.claim_one(), Outcome.COMPLETE, follow_ups=tuple(make_jobs(10)))
        outbox = parents.raw.dump(parents.key("outbox"))
        parents.run(forward_follow_ups(parents.name))
        run_and_remove(line)
        parents.raw.restore(parents.key("outbox"), 0, outbox)

        assert parents.run(forward_follow_ups(parents.name)).forwarded == 10

    assert line.ready() == []
