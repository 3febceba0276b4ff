"""A process at its limit finishes its jobs, while its replacement works with the slots that it has freed."""

import asyncio
import contextlib
import signal

import httpx
import pytest
from structlog.testing import capture_logs

from leaseforge import task
from leaseforge.features.workers.model import WorkerState
from leaseforge.features.workers.registration import command_worker
from leaseforge.model.validation import new_job
from leaseforge.tasks.registry import Registry
from leaseforge_worker.running.recycling import Predecessor
from leaseforge_worker.settings import WorkerSettings
from leaseforge_worker.worker import RECYCLED, BaseWorker
from tests.support.leaseforge_processes import start_worker
from tests.support.ports import free_port
from tests.support.waiting import eventually
from tests.worker.workers import counts, ended, enqueue, many, running, the_job

pytestmark = pytest.mark.slow


class Process:
    """A worker in this event loop. The test plays its parent, and lets its jobs end one by one."""

    def __init__(self, redis_url, predecessor=None, **settings):
        self.reports, self.started, self.may_end = [], [], asyncio.Semaphore(0)

        @task
        async def waits(ctx):
            self.started.append(ctx.job_id)
            await self.may_end.acquire()

        def watch(listener):
            self.set_predecessor = listener
            listener(predecessor)

        settings = WorkerSettings(redis_url=redis_url, metrics_address=None, drain_s=0.0, **settings)
        self.worker = BaseWorker(settings, Registry([waits]), report_jobs=self.reports.append, watch_predecessor=watch)

    @contextlib.asynccontextmanager
    async def run(self):
        self.exit = asyncio.create_task(self.worker.run())
        try:
            yield self
        finally:
            self.worker.ask_to_stop()
            await self.exit

    async def has_reported(self, *busy_slots):
        await eventually(lambda: tuple(report.busy_slots for report in self.reports) == busy_slots)


async def test_a_process_claims_no_more_than_its_limit_and_finishes_those_jobs(store, redis_url):
    ids = await enqueue(store, *many("waits", 5))

    async with Process(redis_url, max_jobs=2).run() as process:
        await process.has_reported(2)
        process.may_end.release()
        await process.has_reported(2, 1)
        process.may_end.release()
        assert await process.exit == RECYCLED

    assert process.reports[1].oldest_job == {"job_id": ids[1], "type": "waits", "queue": "default"}
    assert await counts(store) == {"completed": 2, "ready": 3}
    assert [(await the_job(store, job_id)).attempts for job_id in ids] == [1, 1, 0, 0, 0]


@pytest.mark.parametrize("then", [None, Predecessor(0, {})])
async def test_a_job_claimed_ahead_starts_in_the_slot_that_the_predecessor_frees(store, redis_url, monkeypatch, then):
    monkeypatch.setattr("leaseforge_worker.running.slots.STALLED_S", 300.0)
    monkeypatch.setattr("leaseforge_worker.running.prefetch.Prefetch.depth", lambda *_: 1)

    async with Process(redis_url, Predecessor(1, {}), concurrency=2, max_jobs=200, lease_s=300.0).run() as process:
        await eventually(lambda: process.worker.is_claiming)
        ids = await enqueue(store, *many("waits", 2))
        await eventually(lambda: process.started == ids[:1] and process.worker.meters.claimed == 2)
        process.set_predecessor(then)

        await eventually(lambda: process.started == ids)


async def test_a_stop_does_not_wait_for_the_jobs_of_a_recycled_process(store, redis_url):
    await enqueue(store, new_job("waits"))

    async with Process(redis_url, max_jobs=1).run() as process:
        await process.has_reported(1)

    assert await counts(store) == {"ready": 1}


async def test_a_replacement_uses_only_the_slots_that_its_predecessor_has_freed(store, redis_url):
    await enqueue(store, *many("waits", 5))

    async with Process(redis_url, Predecessor(3, {}), concurrency=3, max_jobs=100).run() as process:
        await eventually(lambda: process.worker.health().accepts_work)
        for busy_slots, predecessor in enumerate([Predecessor(2, {}), Predecessor(1, {}), None]):
            assert len(process.started) == busy_slots
            process.set_predecessor(predecessor)
            await running(store, busy_slots + 1)
            await eventually(lambda count=busy_slots: len(process.started) > count)


@pytest.mark.parametrize("limit", [{"max_jobs": 1}, {"max_memory_mb": 1}], ids=["jobs", "memory"])
async def test_the_next_recycling_waits_for_the_predecessor_and_names_its_job(store, redis_url, limit):
    with capture_logs() as logs:
        async with Process(redis_url, Predecessor(1, {"job_id": "long"}), **limit).run() as process:
            for _ in range(3):
                process.may_end.release()
                await ended(store, *await enqueue(store, new_job("waits")))
            assert process.reports == []

            process.set_predecessor(None)

            assert await process.exit == RECYCLED
    assert [line["job_id"] for line in logs if line["event"] == "recycling_delayed"] == ["long"]


async def test_a_quiet_worker_is_replaced_only_when_it_resumes(store, redis_url):
    async def command(word, state):
        await store.run(command_worker(process.worker.run_id, word))
        await eventually(lambda: process.worker.state is state)

    [job_id] = await enqueue(store, new_job("waits"))
    async with Process(redis_url, max_memory_mb=1, lease_s=1.0).run() as process:
        await eventually(lambda: process.started)
        await command("quiet", WorkerState.QUIET)
        process.may_end.release()
        await ended(store, job_id)
        assert (process.worker.state, process.reports) == (WorkerState.QUIET, [])

        await command("resume", WorkerState.STOPPING)

        assert await process.exit == RECYCLED


TASKS = """
import os, time
from leaseforge import task

@task
def long(until: str):
    while not os.path.exists(until):
        time.sleep(0.02)
    return os.getpid()

@task
def short(): return os.getpid()
"""


@pytest.mark.slow
async def test_a_long_job_runs_once_while_other_jobs_go_on(store, processes, redis_url, tmp_path):
    (tmp_path / "shop.py").write_text(TASKS)
    [long_id] = await enqueue(store, new_job("long", {"until": str(tmp_path / "end")}))
    port, flags = free_port(following=1), ["--max-jobs", "3", "--drain", "0", "--concurrency", "2"]
    env = {"PYTHONPATH": str(tmp_path)}
    worker = start_worker(processes, redis_url, "shop", *flags, env=env, METRICS_ADDR=f"127.0.0.1:{port}")

    short_jobs = [await ended(store, job_id, within_s=90) for job_id in await enqueue(store, *many("short", 8))]

    first, second = short_jobs[0].result, short_jobs[-1].result
    assert [job.result for job in short_jobs] == [first] * 2 + [second] * 6
    assert long_id in next(line for line in worker.output().splitlines() if "recycling_delayed" in line)
    for number in (port, port + 1):
        assert httpx.get(f"http://127.0.0.1:{number}/ready", trust_env=False).status_code == 200

    (tmp_path / "end").touch()
    long_job = await ended(store, long_id)
    await eventually(lambda: worker.output().count("worker_started") == 3, within_s=90)

    assert (long_job.result, {job.attempts for job in (long_job, *short_jobs)}) == (first, {1})
    worker.signal(signal.SIGTERM)
    assert worker.wait() == 0
    assert "process_ended" not in worker.output()
