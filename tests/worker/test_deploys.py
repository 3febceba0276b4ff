"""Rolling deploys: workers with old and new task code share a queue."""

import threading
from contextlib import AsyncExitStack
from dataclasses import dataclass
from typing import Literal

import pytest

from leaseforge import AsyncClient, Context, current_context, named_job, task
from leaseforge.features.workers.task_info import task_defaults_call
from leaseforge.model.keys import SIGNATURES, system_key
from leaseforge.model.states import JobState
from leaseforge_worker.claiming.wait import WAIT_S
from leaseforge_worker.jobs.outcomes import for_newer_version
from leaseforge_worker.loops.registration import WorkerRegistration
from tests.support import eventually
from tests.support.published_tasks import publish
from tests.worker import isolated_tasks
from tests.worker.workers import a_worker, all_ended, counts, ended, enqueue, many, the_job, until

pytestmark = pytest.mark.slow


@task(name="welcome", max_attempts=1)
async def old_welcome(address: str):
    return "old"


@task(name="sign_up", max_attempts=1)
async def old_sign_up(number: int):
    current_context().enqueue(old_welcome.job("ada"))


@task(name="welcome", max_attempts=1)
async def new_welcome(address: str, language: str = "en"):
    return language


@task(max_attempts=1)
async def audit(number: int): ...


@task(name="sign_up", max_attempts=1)
async def new_sign_up(number: int):
    current_context().enqueue(new_welcome.job("ada", language="de"))
    current_context().enqueue(audit.job(number))


@task(name="welcome")
async def payload_welcome(ctx: Context, address: str): ...


@dataclass
class Mail:
    kind: Literal["welcome"]


@dataclass
class NewMail:
    kind: Literal["welcome", "receipt"] = "welcome"
    dry_run: bool = False


@pytest.mark.parametrize(
    ("fields", "reason"),
    [({"kind": "welcome", "dry_run": True}, None), ({"kind": "receipt"}, "bad_payload"), ({}, "bad_payload")],
)
async def test_an_old_worker_does_not_hand_on_a_change_inside_an_argument(redis_url, store, fields, reason):
    @task(name="send")
    async def old_send(mail: Mail): ...

    @task(name="send")
    async def new_send(mail: NewMail): ...

    async with a_worker(redis_url, new_send, queues="other") as new, a_worker(redis_url, old_send):
        await ready(new)
        [job_id] = await enqueue(store, named_job("send", {"mail": fields}))
        job = await ended(store, job_id)

    assert (job.reason, job.attempts) == (reason, 1)


@task(name="send", max_attempts=1)
async def send_for_real(mail: Mail):
    return "sent"


@task(name="send", max_attempts=1)
async def send_or_try(mail: NewMail):
    return "tried" if mail.dry_run else "sent"


@task
async def try_many(count: int):
    for _ in range(count):
        current_context().enqueue(send_or_try.job(NewMail(dry_run=True)))


async def test_old_worker_never_drops_a_field_that_the_first_job_of_a_new_worker_sets(redis_url, store):
    async with AsyncClient(redis_url) as client, AsyncExitStack() as old:
        await ready(await old.enter_async_context(a_worker(redis_url, send_for_real)))
        await enqueue(store, try_many.using(queue="new").job(40))
        async with a_worker(redis_url, send_or_try, try_many, queues="new,default", concurrency=1):
            await until(lambda: count_jobs(client, "type:send state:retrying"))
            await old.aclose()

            assert await all_ended(store, 40) == {"completed": 40}

        assert {(await client.job(job.id)).result async for job in client.jobs("type:send")} == {b'"tried"'}


async def count_jobs(client, query):
    return (await client.count_jobs(query)).total


@pytest.mark.parametrize(
    ("own", "job", "is_postponed"),
    [
        (send_for_real, send_or_try.job(NewMail(dry_run=True)), True),
        (send_for_real, send_or_try.job(NewMail()), False),
        (isolated_tasks.old_welcome, new_welcome.job("ada", language="en"), True),
    ],
)
async def test_job_waits_for_a_newer_version_unless_it_has_only_its_defaults(redis_url, store, own, job, is_postponed):
    async with a_worker(redis_url, own, lease_s=1.0) as worker:
        await ready(worker)
        await store.run(publish(job.task, age_ms=0))
        await eventually(lambda: worker._tasks.changed_tasks)
        [job_id] = await enqueue(store, job)

        stored = await (first_attempt if is_postponed else ended)(store, job_id)

    assert (stored.state is JobState.COMPLETED, stored.failures) == (not is_postponed, 0)
    assert not is_postponed or "but a newer version does" in stored.history[0].error.message


@dataclass
class ShortMail: ...


@task(name="send", max_attempts=1)
async def send_short(mail: ShortMail):
    return "short"


@task(name="welcome", max_attempts=1)
async def welcome_everyone():
    return "everyone"


@pytest.mark.parametrize(
    ("own", "job"),
    [
        (send_for_real, send_short.job(ShortMail())),
        (old_welcome, welcome_everyone.job()),
        (isolated_tasks.old_welcome, welcome_everyone.job()),
    ],
)
async def test_job_without_a_required_name_waits_for_the_version_that_has_removed_it(redis_url, store, own, job):
    async with a_worker(redis_url, own, lease_s=1.0) as worker:
        await ready(worker)
        await store.run(publish(job.task, age_ms=0))
        await eventually(lambda: worker._tasks.changed_tasks)
        [job_id] = await enqueue(store, job)

        stored = await first_attempt(store, job_id)

    assert (stored.history[0].outcome, stored.failures) == ("snoozed", 0)
    assert "but a newer version does not" in stored.history[0].error.message


def test_postponed_job_returns_at_any_moment_of_an_idle_workers_wait():
    delays = [for_newer_version(["dry_run"]).delay_ms / 1000 for _ in range(500)]

    assert {int(delay % WAIT_S / WAIT_S * 4) for delay in delays} == {0, 1, 2, 3}


async def ready(worker):
    await eventually(lambda: worker.health().accepts_work)


async def first_attempt(store, job_id):
    async def look():
        job = await the_job(store, job_id)
        return job.history and job

    return await until(look)


async def test_no_job_dies_in_a_deploy_with_a_new_type_and_a_new_argument(redis_url, store):
    ids = []

    async def send_and_count(query):
        if not (await counts(store)).get("ready"):
            ids.extend(await enqueue(store, *many("sign_up", 100, {"number": 1})))
        return (await client.count_jobs(query)).total

    async with AsyncClient(redis_url) as client, AsyncExitStack() as old:
        await old.enter_async_context(a_worker(redis_url, old_sign_up, old_welcome, concurrency=2))
        ids += await enqueue(store, *many("sign_up", 20, {"number": 1}))
        async with a_worker(redis_url, new_sign_up, new_welcome, audit, concurrency=2):
            await until(lambda: send_and_count("type:welcome state:retrying"))
            await until(lambda: send_and_count("type:audit state:retrying"))
            await old.aclose()

            total = sum([1 + (await ended(store, job_id)).follow_ups for job_id in ids])
            assert await all_ended(store, total) == {"completed": total}

        results = [(await client.job(job.id)).result async for job in client.jobs("type:welcome")]
        assert results.count(b'"de"') == (await client.count_jobs("type:audit")).total > 0


@pytest.mark.parametrize("old", [old_welcome, payload_welcome, isolated_tasks.old_welcome])
async def test_job_with_an_argument_of_another_worker_waits_and_keeps_its_attempts(redis_url, store, old):
    async with a_worker(redis_url, new_welcome, queues="other") as new, a_worker(redis_url, old):
        await ready(new)
        [job_id] = await enqueue(store, new_welcome.job("ada", language="de"))

        job = await first_attempt(store, job_id)

    assert (job.history[0].outcome, job.failures) == ("snoozed", 0)
    assert "`language`, but another worker's does" in job.history[0].error.message


@pytest.mark.parametrize(
    "payload", [{"address": "ada", "langauge": "de"}, {"address": "ada", "language": "de", "x": 1}, {}, "ada"]
)
async def test_payload_that_fits_no_worker_is_dead_at_its_first_attempt(redis_url, store, payload):
    async with a_worker(redis_url, new_welcome, queues="other") as new, a_worker(redis_url, old_welcome):
        await ready(new)

        job = await ended(store, *await enqueue(store, named_job("welcome", payload)))

    assert (job.state, job.reason, job.attempts) == (JobState.DEAD, "bad_payload", 1)
    assert "signature has changed" in job.error.message
    assert "Check the payload for a typo" in job.error.message


async def test_argument_of_a_worker_that_has_left_is_unknown(redis_url, store):
    async with a_worker(redis_url, new_welcome) as new:
        await ready(new)

    async with a_worker(redis_url, old_welcome):
        job = await ended(store, *await enqueue(store, new_welcome.job("ada", language="de")))

    assert (job.reason, job.attempts) == ("bad_payload", 1)


async def test_worker_publishes_its_types_before_it_claims_or_turns_ready(redis_url, store, monkeypatch):
    is_reporting, may_report = threading.Event(), threading.Event()
    report = WorkerRegistration.run_once

    def slow_report(registration):
        is_reporting.set()
        may_report.wait(30)
        report(registration)

    monkeypatch.setattr(WorkerRegistration, "run_once", slow_report)
    [job_id] = await enqueue(store, audit.job(1))

    async with a_worker(redis_url, audit) as worker:
        await eventually(is_reporting.is_set)
        async with a_worker(redis_url, old_welcome, queues="other") as later:
            await eventually(lambda: later.state == "running")
            seen = worker.health().accepts_work, worker.is_claiming, (await the_job(store, job_id)).attempts
            may_report.set()
        await ready(worker)

        assert seen == (False, False, 0)
        assert await store.run(task_defaults_call("audit")) is not None


async def test_worker_runs_jobs_although_it_cannot_publish(redis_url, store):
    await store.sender()("SET", system_key(SIGNATURES), "damaged")

    async with a_worker(redis_url, audit):
        assert (await ended(store, *await enqueue(store, audit.job(1)))).state is JobState.COMPLETED


async def test_misspelled_argument_over_http_is_dead_at_its_first_attempt(api_server):
    url, request = api_server.redis_url, {"type": "welcome", "payload": {"address": "ada", "langauge": "de"}}

    async with a_worker(url, old_welcome), a_worker(url, new_welcome), AsyncClient(url) as client:
        with api_server.process.client(api_server.admin) as http:
            job_id = http.post("/api/jobs", json=request | {"max_attempts": 5}).raise_for_status().json()["id"]
        job = await client.wait(job_id, timeout=30)

    assert (job.state, job.reason, job.attempts) == (JobState.DEAD, "bad_payload", 1)
    assert "unknown field `langauge`" in job.error.message
