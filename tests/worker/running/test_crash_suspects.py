"""Jobs that their next crash makes dead run one at a time."""

import asyncio
import time
from dataclasses import dataclass

import pytest

from leaseforge import task
from leaseforge.core.transitions.actions.jobs import cancel_job
from leaseforge.model.limits import MAX_RECOVERIES
from leaseforge.store.async_store import Store
from leaseforge_worker.running import crash_suspects
from tests.support.raw_client import raw_client
from tests.worker import workers
from tests.worker.workers import a_worker, all_ended, counts, ended, enqueue, many, the_job, until

pytestmark = pytest.mark.slow

started: list[str] = []


@task
async def endless() -> None:
    started.append("endless")
    await asyncio.Event().wait()


@task
def short() -> None:
    started.append("short")


@task(isolate=True)
def isolated() -> None:
    time.sleep(60)


@pytest.fixture
def suspects(store: Store, redis_url: str, monkeypatch: pytest.MonkeyPatch):
    """Enqueues jobs that have crashed three times."""
    monkeypatch.setattr(crash_suspects, "DELAYS_MS", (50, 100))
    monkeypatch.setattr(crash_suspects, "START_PAUSE_S", 0.01)
    started.clear()

    async def add(*types: str, deferred_ago_ms: int | None = None, **options: object) -> list[str]:
        ids = await enqueue(store, *(job for name in types for job in many(name, 1, {}, max_attempts=1, **options)))
        fields = {"recoveries": MAX_RECOVERIES}
        if deferred_ago_ms is not None:
            fields["deferred_at"] = int(time.time() * 1000) - deferred_ago_ms
        with raw_client(redis_url) as raw:
            for job_id in ids:
                raw.hset(f"lf:{{default}}:job:{job_id}", mapping=fields)
        return ids

    return add


async def deferrals(worker, count: int) -> None:
    async def are_enough() -> bool:
        return worker.meters.settled.get("retrying", 0) >= count

    await until(are_enough)


async def test_suspects_wait_without_a_slot_and_run_when_the_first_has_ended(store, redis_url, suspects) -> None:
    first, *others = await suspects("endless", "short", "short", "short")

    async with a_worker(redis_url, endless, short, concurrency=2) as worker:
        await deferrals(worker, 6)
        await enqueue(store, *many("short", 1, {}))
        await all_ended(store, 1)
        assert started == ["endless", "short"]

        await store.run(cancel_job(first, action_id="op"))
        assert await all_ended(store, 5) == {"completed": 4, "cancelled": 1}

    for job_id in others:
        job = await the_job(store, job_id)
        assert (job.attempts - job.releases, job.failures) == (1, 0)
        with raw_client(redis_url) as raw:
            assert not raw.hexists(f"lf:{{default}}:job:{job_id}", "deferred_at")


async def test_a_suspect_starts_anyway_after_half_an_hour(store, redis_url, suspects) -> None:
    await suspects("endless")
    [waiting] = await suspects("short", deferred_ago_ms=29 * 60_000)
    [overdue] = await suspects("short", deferred_ago_ms=30 * 60_000)

    async with a_worker(redis_url, endless, short, drain_s=0.0) as worker:
        assert (await ended(store, overdue)).state == "completed"
        await deferrals(worker, 2)
        assert (await the_job(store, waiting)).state != "completed"


@pytest.mark.parametrize(
    ("types", "running"),
    [(("isolated", "isolated", "endless"), 2), (("endless", "isolated", "isolated"), 1)],
)
async def test_only_isolated_suspects_run_beside_each_other(store, redis_url, suspects, monkeypatch, types, running):
    monkeypatch.setattr(crash_suspects, "DELAYS_MS", (60_000, 60_000))
    await suspects(*types)

    async with a_worker(redis_url, endless, isolated, drain_s=0.0) as worker:
        await deferrals(worker, 3 - running)
        assert await counts(store) == {"running": running, "retrying": 3 - running}


async def test_a_suspect_that_is_stopped_before_its_start_never_runs(store, redis_url, suspects, monkeypatch) -> None:
    monkeypatch.setattr(crash_suspects, "START_PAUSE_S", 60)
    [job_id] = await suspects("short")

    async with a_worker(redis_url, short, drain_s=0.0):
        await workers.running(store, 1)

    assert ((await the_job(store, job_id)).state, started) == ("ready", [])


async def test_a_suspect_that_expires_before_its_start_never_runs(store, redis_url, suspects, monkeypatch) -> None:
    monkeypatch.setattr(crash_suspects, "START_PAUSE_S", 0.5)
    [job_id] = await suspects("short", expires_ms=500)

    async with a_worker(redis_url, short):
        assert ((await ended(store, job_id)).reason, started) == ("expired", [])


@pytest.mark.parametrize("error", [MemoryError, SystemExit])
async def test_a_payload_class_that_raises_fails_a_suspect_like_any_job(store, redis_url, suspects, error) -> None:
    @dataclass
    class Order:
        def __post_init__(self):
            raise error

    @task
    def ship(ctx, order: Order) -> None:
        started.append("ship")

    ids = await suspects("ship") + await enqueue(store, *many("ship", 1, {}, max_attempts=1))
    await suspects("short")

    async with a_worker(redis_url, ship, short):
        assert await all_ended(store, 3) == {"dead": 2, "completed": 1}

    assert [(await the_job(store, job_id)).error.kind for job_id in ids] == [error.__name__] * 2
    assert started == ["short"]
