"""Steps under faults: no finished step runs again, and no accepted signal is lost."""

import signal
from collections import Counter

from leaseforge import AsyncSteps, Client, JobState, task
from tests.faults.workers import log_lines, metric
from tests.support.leaseforge_processes import start_worker
from tests.support.proxy import calls_of, first_tries, proxied
from tests.support.waiting import eventually, eventually_sync
from tests.worker import step_tasks as tasks
from tests.worker.step_tasks import notes
from tests.worker.workers import a_worker, all_ended, ended, enqueue


def start(processes, url, *, lease_s=1, wait=True):
    settings = {"LEASE_SECONDS": str(lease_s), "RETRY_DELAY": "0.01"}
    return start_worker(processes, url, tasks.__name__, "--queues", "default", wait=wait, **settings)


def test_killed_workers_repeat_only_the_step_that_was_running(processes, redis_url, tmp_path):
    file = tmp_path / "notes"
    with Client(redis_url) as client:
        job = client.enqueue(tasks.kills_its_worker.job(str(file)))
        client.signal(job, "go", "kept")
        for _ in range(4):
            assert start(processes, redis_url, wait=False).wait(within_s=90) == -signal.SIGKILL
        start(processes, redis_url)

        assert client.result(job, timeout=60) == "kept"
    assert notes(file) == ["a", "kill after a", "b", "kill after b", "c", "kill after c", "last", "kill inside", "last"]


def test_frozen_worker_stores_nothing_and_runs_no_further_step(processes, redis_url, tmp_path):
    file = tmp_path / "notes"
    stale = start(processes, redis_url)
    with Client(redis_url) as client:
        job = client.enqueue(tasks.freezes_its_worker.job(str(file)))
        try:
            eventually_sync(lambda: "frozen" in notes(file), within_s=30)
            successor = start(processes, redis_url, lease_s=30)
            eventually_sync(lambda: "second" in notes(file), within_s=60)
        finally:
            stale.signal(signal.SIGCONT)
        eventually_sync(lambda: log_lines(stale, "job_fenced"), within_s=30)
        eventually_sync(lambda: not metric(stale, "leaseforge_active_workers"), within_s=30)
        file.with_suffix(".gate").touch()

        assert client.result(job, timeout=30) == successor.pid
        assert [step.value for step in client.steps(job)] == [b'{"pid":%d}' % successor.pid] * 2
    assert notes(file).count("second") == 1
    assert [metric(worker, "leaseforge_worker_saved_steps_total") for worker in (stale, successor)] == [0, 2]


def test_killed_redis_loses_no_step_and_no_signal(processes, faulty_server, tmp_path):
    file, server = tmp_path / "notes", faulty_server()
    worker = start(processes, server.url, lease_s=60)
    with Client(server.url) as client:
        jobs = client.enqueue_many(tasks.passes_gates.job(str(file)) for _ in range(4))

        def all_noted(text):
            eventually_sync(lambda: sum(line.endswith(text) for line in notes(file)) >= len(jobs), within_s=30)

        file.with_suffix(".0").touch()
        all_noted("starts 1")
        for job in jobs[:2]:
            client.signal(job, "go", job.id)
        server.kill()
        file.with_suffix(".1").touch()  # this step ends while Redis is down
        all_noted("ends 1")
        eventually_sync(lambda: log_lines(worker, "redis_lost"), within_s=30)
        server.start()
        file.with_suffix(".2").touch()
        eventually_sync(lambda: all(client.job(job).waits_for == "signal" for job in jobs[2:]), within_s=30)
        for job in jobs[2:]:
            client.signal(job, "go", job.id)
        server.kill()
        server.start()

        assert [client.result(job, timeout=90) for job in jobs] == [job.id for job in jobs]
        assert {client.job(job).state for job in jobs} == {JobState.COMPLETED}
    assert list(Counter(notes(file)).values()) == [1] * 24


async def test_lost_replies_repeat_no_step(store, redis_url):
    runs = Counter()

    @task
    async def counted(number: int) -> None:
        steps = AsyncSteps()
        await steps.run("before", runs.update, [(number, "before")])
        await steps.sleep("nap", 0)
        await steps.run("after", runs.update, [(number, "after")])

    is_save, is_load = calls_of("save_step"), calls_of("load_steps")
    with proxied(redis_url) as (proxy, url):
        proxy.loses = first_tries(lambda request: is_save(request) or is_load(request))
        await enqueue(store, *map(counted.job, range(3)))
        async with a_worker(url, counted):
            assert await all_ended(store, 3) == {"completed": 3}

    assert proxy.lost >= 3
    assert list(runs.values()) == [1] * 6


async def test_step_that_cannot_be_stored_ends_with_its_attempt(store, redis_url):
    seen = []

    def cut_off():
        proxy.refuse = True
        proxy.cut()

    @task(timeout=0.5, max_attempts=1)
    async def unlucky() -> None:
        try:
            await AsyncSteps().run("last", cut_off)
            seen.append("stored")
        finally:
            seen.append("ended")

    with proxied(redis_url) as (proxy, url):
        [job_id] = await enqueue(store, unlucky.job())
        async with a_worker(url, unlucky, lease_s=30):
            await eventually(lambda: seen, within_s=20)
            proxy.refuse = False

            assert (await ended(store, job_id, within_s=30)).error.kind == "timeout"
    assert seen == ["ended"]
