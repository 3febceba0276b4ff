"""Many callers on few connections: each hears its own answer, whoever gives up in between."""

import asyncio
import os
import random
import threading
from pathlib import Path
from typing import Any

import anyio.to_thread
import pytest
import redis

from leaseforge.core.queries.jobs import get_job, job_call
from leaseforge.core.queries.queues import get_queue
from leaseforge.core.transitions.enqueue.calls import enqueue_job, enqueue_jobs
from leaseforge.model import limits
from leaseforge.model.states import ResultCode
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import connect
from leaseforge.store.sync_store import connect_sync
from tests.engine.store.any_store import open_store
from tests.support import eventually, start_server
from tests.support.live_queue import LiveQueue


def numbered(live_queue: LiveQueue, count: int) -> list[str]:
    """Jobs whose type says which one each is."""
    jobs = [new_job(f"type-{number}", queue=live_queue.name) for number in range(count)]
    return [stored.id for stored in live_queue.run(enqueue_jobs(jobs))]


async def test_cancelled_callers_leave_no_answer_behind_for_others(live_queue: LiveQueue) -> None:
    ids = numbered(live_queue, 50)
    store = connect(live_queue.url, connections=2)
    wrong: list[str] = []

    async def look_up(number: int) -> None:
        job = await store.run(job_call(live_queue.name, ids[number]))
        if job is None or job.type != f"type-{number}":
            wrong.append(f"asked for {number}, heard {job and job.type}")

    chance = random.Random(7)
    for _ in range(6):
        tasks = [asyncio.create_task(look_up(number)) for number in range(50)]
        for task in chance.sample(tasks, 25):
            await asyncio.sleep(0)
            task.cancel()
        ends = await asyncio.gather(*tasks, return_exceptions=True)
        assert [end for end in ends if isinstance(end, Exception)] == []

    await asyncio.gather(*(look_up(number) for number in range(50)))
    assert wrong == []
    await store.aclose()


async def test_callers_beyond_the_connections_wait_their_turn(live_queue: LiveQueue) -> None:
    numbered(live_queue, 1)
    before = connections(live_queue)

    async with connect(live_queue.url, connections=2) as store:
        infos = await asyncio.gather(*(store.run(get_queue(live_queue.name)) for _ in range(40)))

        assert {info.name for info in infos} == {live_queue.name}
        assert len(connections(live_queue) - before) <= 2


async def test_signs_of_life_wait_their_turn_too(live_queue: LiveQueue) -> None:
    numbered(live_queue, 1)
    store = connect(live_queue.url, connections=2)

    await asyncio.gather(*(store.ping() for _ in range(20)), *(store.info() for _ in range(5)), store.check())

    await store.aclose()


async def test_all_connections_end_with_the_store(live_queue: LiveQueue) -> None:
    ids = numbered(live_queue, 40)
    before = connections(live_queue)
    store = connect(live_queue.url)

    for _ in range(3):
        found = await asyncio.gather(*(store.run(job_call(live_queue.name, job_id)) for job_id in ids))
        assert [job and job.id for job in found] == ids

    await store.aclose()
    await eventually(lambda: connections(live_queue) <= before)


async def test_a_connection_the_server_has_closed_is_opened_again_without_a_failure(live_queue: LiveQueue) -> None:
    [job_id] = numbered(live_queue, 1)
    before = connections(live_queue)
    store = connect(live_queue.url, retry_s=0.0)
    await asyncio.gather(*(store.run(job_call(live_queue.name, job_id)) for _ in range(4)))

    for client in connections(live_queue) - before:
        live_queue.raw.client_kill_filter(_id=client)
    await eventually(lambda: connections(live_queue) <= before)
    for _ in range(3):
        await asyncio.sleep(0)  # the loop hears of it

    found = await store.run(job_call(live_queue.name, job_id))
    assert found is not None
    assert found.id == job_id
    await store.aclose()


@pytest.mark.parametrize("retry_s", [0.0, 5.0])
def test_a_blocking_call_succeeds_if_the_server_has_just_closed_the_connection(
    live_queue: LiveQueue, retry_s: float
) -> None:
    before = connections(live_queue)
    with connect_sync(live_queue.url, retry_s=retry_s) as store:
        for _ in range(3):
            store.run(enqueue_job(new_job("work", queue=live_queue.name)))
            for client in connections(live_queue) - before:
                live_queue.raw.client_kill_filter(_id=client)

    assert live_queue.count("enqueued") == 3


async def test_a_call_succeeds_at_once_after_the_server_restarted(kind: str, tmp_path: Path) -> None:
    server = start_server(tmp_path).embedded
    jobs = [new_job("work") for _ in range(4)]
    try:
        door = open_store(kind, server.url, retry_s=0.0)
        await asyncio.gather(*(door.run(enqueue_job(job)) for job in jobs))

        server.stop()
        await anyio.to_thread.run_sync(server.start)  # meanwhile the event loop sees that its connections are closed

        stored = await asyncio.gather(*(door.run(enqueue_job(job)) for job in jobs))
        assert {one.answer for one in stored} == {ResultCode.CREATED}
        await door.aclose()
    finally:
        server.stop()


def connections(live_queue: LiveQueue) -> set[str]:
    """Ids of the connections to the test's database, including those that earlier tests left open."""
    return {
        client["id"] for client in live_queue.raw.client_list() if client["db"] == live_queue.url.rpartition("/")[2]
    }


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
@pytest.mark.one_server
def test_a_forked_process_opens_its_own_connection_and_leaves_the_parents_open(live_queue: LiveQueue) -> None:
    [job_id] = numbered(live_queue, 1)
    with connect_sync(live_queue.url, retry_s=0.0) as store:
        store.run(job_call(live_queue.name, job_id))
        child = os.fork()
        if child == 0:
            opened = 0
            try:
                before = connections(live_queue)
                store.run(job_call(live_queue.name, job_id))
                opened = len(connections(live_queue) - before)
            finally:
                os._exit(opened)

        assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 1
        before = connections(live_queue)
        assert store.run(job_call(live_queue.name, job_id)) is not None
        assert connections(live_queue) <= before


@pytest.mark.one_server
def test_an_interrupt_before_the_reply_closes_the_connection(
    live_queue: LiveQueue, monkeypatch: pytest.MonkeyPatch
) -> None:
    first, second = numbered(live_queue, 2)
    interrupted: list[Any] = []

    def interrupt(connection: redis.Connection) -> None:
        interrupted.append(connection)
        raise KeyboardInterrupt

    with connect_sync(live_queue.url, retry_s=0.0) as store:
        store.run(job_call(live_queue.name, first))
        with monkeypatch.context() as patch:
            patch.setattr(redis.Connection, "read_response", interrupt)
            with pytest.raises(KeyboardInterrupt):
                store.run(job_call(live_queue.name, first))

        assert not interrupted[0].is_connected
        assert store.run(get_job(second)).id == second


def test_threads_share_a_store(live_queue: LiveQueue) -> None:
    ids = numbered(live_queue, 40)
    heard: dict[int, str] = {}
    with connect_sync(live_queue.url) as store:

        def look_up(number: int) -> None:
            heard[number] = store.run(get_job(ids[number])).type

        threads = [threading.Thread(target=look_up, args=(number,)) for number in range(40)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()

    assert heard == {number: f"type-{number}" for number in range(40)}


@pytest.mark.parametrize(
    ("sizes", "chunks"),
    [
        ([1] * 10, [10]),
        ([1] * (limits.MAX_BULK + 1), [limits.MAX_BULK, 1]),
        ([limits.MAX_PAYLOAD_BYTES] * 17, [16, 1]),
        ([1, limits.MAX_PAYLOAD_BYTES, 1], [3]),
    ],
    ids=["few", "many", "large", "mixed"],
)
def test_a_bulk_travels_in_calls_of_bounded_count_and_bytes(sizes: list[int], chunks: list[int]) -> None:
    bodies = {size: bytes(size) for size in set(sizes)}
    plan = enqueue_jobs([new_job("work", bodies[size]) for size in sizes])
    sent: list[int] = []

    step: Any = next(plan)
    with pytest.raises(StopIteration) as ended:  # noqa: PT012  # a plan says by this that it is through
        while True:
            count = len(step.rest) // len(step.script.header.repeated) if step.rest else 0
            if count:
                sent.append(count)
            step = plan.send(step.read((0, 1_700_000_000_000) if count else (None, [], 0)))

    assert sent == chunks
    assert len(ended.value.value) == len(sizes)
