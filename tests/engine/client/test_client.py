"""The producer's API: a program with an event loop and one without hear the same answers."""

import asyncio
import gc
import subprocess
import sys
import uuid
from collections.abc import Awaitable, Callable
from datetime import timedelta
from typing import Any

import anyio.to_thread
import pytest

import leaseforge
from leaseforge import AsyncClient, Client, JobRef, JobState, named_job
from leaseforge.client.operations import Operations
from leaseforge.model.errors import (
    BadInput,
    IdempotencyConflict,
    JobNotFound,
    LeaseforgeError,
    PayloadTooLarge,
    QueueNotFound,
    StoreUnavailable,
)
from tests.support import free_port
from tests.support.live_queue import LiveQueue, replies_lost


async def test_a_job_from_enqueue_to_delete(client: Any, live_queue: LiveQueue) -> None:
    stored = await client.enqueue("send_email", {"to": "ada@example.com"}, queue=live_queue.name, priority=3)

    assert (stored.queue, stored.created) == (live_queue.name, True)
    job = await client.job(stored.id)
    assert (job.type, job.payload, job.priority) == ("send_email", b'{"to":"ada@example.com"}', 3)
    assert (await client.enqueue("send_email", id=stored.id, queue=live_queue.name)).created is False
    live_queue.kill(stored.id)
    assert await client.retry(stored.id, action_id="op") is True
    assert (await client.job(stored.id)).state is JobState.READY
    assert await client.delete(stored.id) is True
    with pytest.raises(JobNotFound):
        await client.job(stored.id)


async def test_a_uuid_is_a_job_id(client: Any, live_queue: LiveQueue) -> None:
    job_id = uuid.uuid4()

    stored = await client.enqueue("work", id=job_id, queue=live_queue.name)

    assert stored.id == (await client.job(job_id)).id == str(job_id)
    assert await client.cancel(job_id) is True
    assert (await client.wait(job_id)).state is JobState.CANCELLED


async def test_queues(client: Any, live_queue: LiveQueue) -> None:
    jobs = [named_job("work", queue=queue) for queue in ("line", "mail", "line")]

    assert [one.id for one in await client.enqueue_many(jobs)] == [job.id for job in jobs]

    assert [info.name for info in await client.queues()] == ["line", "mail"]
    assert (await client.queue("line")).counts[JobState.READY] == 2
    await client.pause("line")
    assert (await client.queue("line")).paused
    await client.resume("line")
    assert not (await client.queue("line")).paused


async def test_a_conflict_among_many_jobs_is_raised_after_the_others_are_stored(
    client: Any, live_queue: LiveQueue
) -> None:
    first = live_queue.add(idempotency_key="k")
    jobs = [named_job("other", queue=live_queue.name, idempotency_key=key) for key in ("k", "new")]

    with pytest.raises(IdempotencyConflict):
        await client.enqueue_many(iter(jobs))

    assert live_queue.ready() == [first, jobs[1].id]


async def test_an_action_returns_whether_the_state_allowed_it(client: Any, live_queue: LiveQueue) -> None:
    ref = await client.enqueue("work", queue=live_queue.name, delay=timedelta(hours=1))

    for action, is_allowed, state in [
        ("requeue", False, "scheduled"),
        ("run_now", True, "ready"),
        ("run_now", False, "ready"),
        ("cancel", True, "cancelled"),
        ("cancel", False, "cancelled"),
        ("retry", False, "cancelled"),
        ("requeue", True, "ready"),
    ]:
        assert (await getattr(client, action)(ref), live_queue.state(ref.id)) == (is_allowed, state), action
    live_queue.claim_one()
    assert await client.delete(ref) is False


def test_an_action_succeeds_although_its_reply_was_lost(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()

    assert live_queue.run(replies_lost(Operations().cancel(job_id)))
    assert live_queue.run(replies_lost(Operations().delete(job_id)))


async def test_a_reference_selects_its_queue_if_two_jobs_share_an_id(client: Any, live_queue: LiveQueue) -> None:
    first = await client.enqueue("work", queue=live_queue.name)
    second = await client.enqueue("work", queue="mail", id=first.id)

    await client.cancel(second)

    assert [(await client.job(ref)).state for ref in (first, second)] == ["ready", "cancelled"]


async def test_a_retry_keeps_or_replaces_the_payload(client: Any, live_queue: LiveQueue) -> None:
    @leaseforge.task(queue=live_queue.name)
    def total(ctx: leaseforge.Context, numbers: list[int] | None) -> None: ...

    ref = await client.enqueue(total, [1])
    cases: list[tuple[dict[str, Any], bytes]] = [({}, b"[1]"), ({"payload": [2]}, b"[2]"), ({"payload": None}, b"null")]

    for arguments, stored in cases:
        live_queue.kill(ref.id)
        await client.retry(ref, **arguments)
        assert live_queue.job(ref.id).payload == stored


async def test_jobs_are_listed_and_purged_by_state(client: Any, live_queue: LiveQueue) -> None:
    dead, *ready = live_queue.add_many(102)
    live_queue.kill(dead)
    await client.enqueue("work", queue=live_queue.name, delay=3600)

    assert [job.id for job in await client.jobs("state:waiting")] == ready
    assert (await client.count_jobs("-state:scheduled")).by_state == {"ready": 101, "dead": 1}
    assert [group.size for group in await client.error_groups()] == [1]
    assert (await client.purge(live_queue.name), await client.purge_dead(live_queue.name)) == (101, 1)
    assert await client.jobs("state:dead") == []
    assert live_queue.size(JobState.SCHEDULED) == 1


async def test_only_the_given_limits_change(client: Any, live_queue: LiveQueue) -> None:
    live_queue.add()

    await client.set_limits(live_queue.name, rate=2.5, max_running=3, keep_for=timedelta(hours=1), dead_keep_for=60)
    await client.set_limits(live_queue.name, max_running=None)
    with pytest.raises(BadInput, match="keep_for: must be from 60 to 31,536,000 seconds"):
        await client.set_limits(live_queue.name, rate=9, keep_for=59)

    limits = (await client.queue(live_queue.name)).limits
    assert (limits.rate, limits.max_running, limits.keep_for, limits.dead_keep_for) == (2.5, None, 3600, 60)


async def test_both_clients_reject_the_same_input(client: Any, live_queue: LiveQueue) -> None:
    job_id = live_queue.add(idempotency_key="k")

    attempts: list[tuple[Callable[[], Awaitable[Any]], type[Exception]]] = [
        (lambda: client.enqueue("work", priority=2**31), BadInput),
        (lambda: client.enqueue("work", queue="a b"), BadInput),
        (lambda: client.enqueue("work", bytes(2**20 + 1)), PayloadTooLarge),
        (lambda: client.enqueue("other", queue=live_queue.name, idempotency_key="k"), IdempotencyConflict),
        (lambda: client.queue("nowhere"), QueueNotFound),
        (lambda: client.pause("nowhere"), QueueNotFound),
        (lambda: client.job(str(uuid.uuid4())), JobNotFound),
        (lambda: client.job("no id"), JobNotFound),
        (lambda: client.job(7), BadInput),
        (lambda: client.job_log(str(uuid.uuid4())), JobNotFound),
        (lambda: client.enqueue_many(["work"]), BadInput),
        (lambda: client.jobs("state:asleep"), BadInput),
        (lambda: client.count_jobs("order:"), BadInput),
        (lambda: client.jobs("queue:nowhere"), QueueNotFound),
        (lambda: client.set_limits(live_queue.name, keep_ms=60_000), BadInput),
        (lambda: client.wait(job_id, timeout=-1), BadInput),
        (lambda: client.result(job_id, 10, timeout=0), BadInput),
        (lambda: client.delete(str(uuid.uuid4())), JobNotFound),
    ]
    for attempt, error in attempts:
        with pytest.raises(error):
            await attempt()


async def test_both_clients_report_an_unreachable_redis_alike() -> None:
    url = f"redis://127.0.0.1:{free_port()}/0"

    with Client(url, timeout=0.05) as client, pytest.raises(StoreUnavailable):
        client.enqueue("work")
    async with AsyncClient(url, timeout=0.05) as async_client:
        with pytest.raises(StoreUnavailable):
            await async_client.enqueue("work")


@pytest.mark.filterwarnings("ignore::ResourceWarning")  # connections that nobody could close: their loop had ended
def test_an_async_client_works_in_one_event_loop_after_another(live_queue: LiveQueue) -> None:
    client = AsyncClient(live_queue.url)

    async def enqueue() -> list[JobRef]:
        """More at a time than there are connections."""
        return await asyncio.gather(*(client.enqueue("work", queue=live_queue.name) for _ in range(100)))

    for _ in range(3):
        assert {stored.created for stored in asyncio.run(enqueue())} == {True}

    asyncio.run(client.aclose())
    gc.collect()


async def test_an_async_client_refuses_a_second_event_loop_while_the_first_is_open(live_queue: LiveQueue) -> None:
    async with AsyncClient(live_queue.url) as client:
        await client.enqueue("work", queue=live_queue.name)

        with pytest.raises(LeaseforgeError, match="create one for each loop"):
            await anyio.to_thread.run_sync(lambda: asyncio.run(client.queues()))

        await client.enqueue("work", queue=live_queue.name)


@pytest.mark.parametrize("kind", [Client, AsyncClient])
def test_the_default_timeout_is_five_seconds(kind: type[Client | AsyncClient]) -> None:
    store = kind("redis://127.0.0.1/0").store

    assert store.retry_s == 5.0
    assert 2 * store.timeout_s <= store.retry_s, "a call without an answer and its repeat must fit"
    assert kind("redis://127.0.0.1/0", timeout=30).store.retry_s == 30
    assert kind("redis://127.0.0.1/0", timeout=timedelta(seconds=1)).store.timeout_s == 0.5


def test_every_exported_name_can_be_imported() -> None:
    assert sorted(leaseforge.__all__) == list(leaseforge.__all__)
    assert all(hasattr(leaseforge, name) for name in leaseforge.__all__)
    assert set(leaseforge.__all__) <= set(dir(leaseforge))
    with pytest.raises(AttributeError, match="module 'leaseforge' has no attribute 'Nothing'"):
        _ = leaseforge.Nothing  # type: ignore[attr-defined]  # that is the point


@pytest.mark.slow
def test_any_exported_name_can_be_the_first_import():
    """The names load lazily, so a cycle of imports shows only for some of them."""
    program = """
import sys, leaseforge
for name in {getattr(leaseforge, name).__module__: name for name in leaseforge.__all__}.values():
    for loaded in [each for each in sys.modules if each.partition(".")[0] == "leaseforge"]:
        del sys.modules[loaded]
    getattr(__import__("leaseforge"), name)
"""

    ran = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=120, check=False)

    assert ran.returncode == 0, ran.stderr
