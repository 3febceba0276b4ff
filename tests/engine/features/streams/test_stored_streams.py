"""What Redis keeps of a stream, and what readers learn of the rest."""

import asyncio
from itertools import islice

import pytest

from leaseforge import AsyncClient, BadInput, Client, JobNotFound, JobRef
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.bulk.model import BulkChange
from leaseforge.features.streams.cursor import read_events
from leaseforge.model.states import ResultCode
from tests.faults.servers import FaultyServer
from tests.support import eventually
from tests.support.bulk_rounds import Runner
from tests.support.live_queue import LiveQueue, trim_call
from tests.support.memory import fill_to
from tests.support.steps import save, start
from tests.support.streams import emit_call, outline

pytestmark = pytest.mark.slow

LARGE = "x" * 30_000


@pytest.fixture
def client(redis_url):
    with Client(redis_url) as client:
        yield client


@pytest.fixture(params=["sync", "async"])
def read(request, client, redis_url):
    """Returns the first events of a stream, or all."""

    async def read_async(job, count, **options):
        events = []
        async with AsyncClient(redis_url) as reader:
            async for event in reader.stream(job, **options):
                events.append(event)
                if len(events) == count:
                    break
        return events

    def read(job, count=None, timeout=10, **options):
        if request.param == "sync":
            return list(islice(client.stream(job, timeout=timeout, **options), count))
        return asyncio.run(read_async(job, count, timeout=timeout, **options))

    return read


def stored(queue, job):
    return outline(queue.run(read_events(job.queue, job.id)))


def test_a_reader_continues_behind_any_event(live_queue, read):
    first = start(live_queue)
    live_queue.run(emit_call(first, "a", "b"))
    live_queue.settle(first, Outcome.RELEASE)
    second = live_queue.claim_one()
    live_queue.run(emit_call(second, None, {"c": [1.5]}))
    live_queue.run(emit_call(second, "d", first=4))
    live_queue.settle(second, Outcome.COMPLETE)

    events = read(first.id)

    assert outline(events) == ["start", "a", "b", "start", None, {"c": [1.5]}, "d", "end"]
    assert len({event.id for event in events}) == 8
    for number, event in enumerate(events, 1):
        assert read(first.id, after=event.id) == (events[number:] or events[-1:])


def test_an_id_from_a_later_job_gives_a_gap(live_queue, read):
    job = start(live_queue)
    live_queue.run(emit_call(job, "a"))
    live_queue.settle(job, Outcome.COMPLETE)

    assert outline(read(job.id, after=f"{job.fence + 1}-1")) == ["gap", "end"]


def test_waiting_ends_with_a_clear_error(live_queue, read):
    job_id = live_queue.add()

    with pytest.raises(TimeoutError, match="is ready, and has emitted nothing"):
        read(job_id, timeout=0.01)
    with pytest.raises(JobNotFound):
        read("00000000-0000-4000-8000-000000000000")
    for after in ("", "1", "1-x", "9" * 30 + "-1", 7):
        with pytest.raises(BadInput, match="after"):
            read(job_id, after=after)


def test_a_repeated_or_stale_write_adds_nothing(live_queue):
    stale = start(live_queue)
    for _ in range(2):
        assert live_queue.run(emit_call(stale, "a")) == [ResultCode.OK]
    live_queue.settle(stale, Outcome.RELEASE)
    live_queue.claim_one()

    with live_queue.unchanged():
        assert live_queue.run(emit_call(stale, "late", first=3)) == [ResultCode.FENCED]
    assert stored(live_queue, stale) == ["start", "a"]


def test_missing_values_are_a_gap(live_queue):
    job = start(live_queue)
    live_queue.run(emit_call(job, "a"))
    live_queue.run(emit_call(job, "after an overflow", first=9))
    assert stored(live_queue, job) == ["start", "a", "gap", "after an overflow"]

    live_queue.raw.delete(live_queue.record_key(job.id, ":stream"))  # as when it expires
    assert stored(live_queue, job) == ["gap"]

    live_queue.settle(job, Outcome.RELEASE)
    live_queue.run(emit_call(live_queue.claim_one(), "b"))
    assert stored(live_queue, job) == ["gap", "start", "b"]


def test_a_long_stream_keeps_its_newest_megabyte(live_queue, read):
    job = start(live_queue)
    for number in range(2, 60):
        live_queue.run(emit_call(job, LARGE, first=number))
    live_queue.settle(job, Outcome.COMPLETE)

    assert outline(read(job.id)) == ["gap", *[LARGE] * 34, "end"]


def test_a_stream_expires_sooner_after_the_end_of_its_job(live_queue):
    job = start(live_queue)
    key = live_queue.record_key(job.id, ":stream")
    live_queue.run(emit_call(job, "a"))
    assert 600 < live_queue.raw.ttl(key) <= 3600

    live_queue.settle(job, Outcome.COMPLETE)

    assert 0 < live_queue.raw.ttl(key) <= 600


@pytest.mark.parametrize("removal", ["erase", "trim"])
def test_a_removed_job_leaves_no_stream(live_queue, client, removal):
    job = start(live_queue)
    live_queue.run(emit_call(job, "private"))
    live_queue.settle(job, Outcome.COMPLETE)

    if removal == "erase":
        client.delete(job.id, erase=True)
    else:
        live_queue.age("completed", [job.id], 2 * 86_400_000)
        live_queue.run(trim_call(job.queue))

    assert not live_queue.raw.exists(live_queue.record_key(job.id), live_queue.record_key(job.id, ":stream"))


@pytest.mark.parametrize("is_damaged", [False, True])
def test_a_leftover_key_never_shows(live_queue, is_damaged):
    job = start(live_queue)
    key = live_queue.record_key(job.id, ":stream")
    if is_damaged:
        live_queue.raw.set(key, "text")
    else:
        live_queue.raw.xadd(key, {"previous": "0-0", "parts": "0", "events": '[["","theirs"]]'}, id="1-1")
    assert stored(live_queue, job) == []

    live_queue.run(emit_call(job, "mine"))

    assert stored(live_queue, job) == ["start", "mine"]


@pytest.mark.parametrize(
    ("action", "expected"),
    [
        (lambda client, job: client.retry(job), ["start", "a"]),
        (lambda client, job: client.retry(job, payload={"other": 1}), ["gap"]),
        (lambda client, job: client.retry(job, from_step="second"), ["gap"]),
        (lambda client, job: client.retry(job, from_step="first"), []),
    ],
)
def test_a_job_that_starts_over_loses_its_stream(live_queue, client, action, expected):
    job = start(live_queue)
    live_queue.run(emit_call(job, "a", step="first"))
    save(live_queue, job, "first")
    save(live_queue, job, "second")
    live_queue.settle(job, Outcome.FAIL, permanent="permanent")
    *_, end = client.stream(job.id)

    action(client, job.id)

    assert stored(live_queue, job) == expected
    client.cancel(job.id)
    assert outline(client.stream(job.id, after=end.id)) == (["end"] if "a" in expected else ["gap", "end"])


def test_a_requeued_job_shows_only_its_new_run(live_queue, client):
    job = start(live_queue)
    live_queue.run(emit_call(job, "old", step="first"))
    live_queue.settle(job, Outcome.COMPLETE)

    client.requeue(job.id)
    live_queue.run(emit_call(live_queue.claim_one(), "new"))

    assert stored(live_queue, job) == ["start", "new"]


def test_a_full_redis_keeps_little_and_then_nothing(tmp_path):
    with FaultyServer(tmp_path, fsync="no") as server, LiveQueue(server.url) as queue:
        job = start(queue)
        for number in range(2, 20):
            queue.run(emit_call(job, LARGE, first=number))

        fill_to(queue, 0.8)
        for number in range(20, 25):
            queue.run(emit_call(job, LARGE, first=number))
        assert stored(queue, job) == ["gap", LARGE, LARGE]

        for number, share in ((25, 0.99), (26, 1.5)):
            fill_to(queue, share)
            assert queue.run(emit_call(job, "dropped", first=number)) == [ResultCode.OK]
            assert stored(queue, job) == ["gap"]

        fill_to(queue, 0.5)
        queue.run(emit_call(job, "kept", first=27))
        queue.settle(job, Outcome.COMPLETE)
        assert stored(queue, job) == ["gap", "kept", "end"]


async def test_notifications_wake_readers_who_share_their_calls(live_queue, redis_url, monkeypatch):
    monkeypatch.setattr("leaseforge.client.streams.FIRST_PAUSE_S", 600)
    monkeypatch.setattr("leaseforge.client.streams.LONGEST_PAUSE_S", 600)
    jobs = [start(live_queue) for _ in range(3)]
    seen = [[] for _ in range(30)]

    async def follow(number):
        async for event in client.stream(JobRef(jobs[number % 3].id, live_queue.name, True)):
            seen[number].append(event)

    async with AsyncClient(redis_url) as client, asyncio.timeout(20):
        readers = [asyncio.create_task(follow(number)) for number in range(30)]
        await eventually(lambda: all(live_queue.field(job.id, "readers") for job in jobs))
        readers.pop().cancel()
        for job in jobs:  # together more than one reply holds
            for number in range(1, 25):
                live_queue.run(emit_call(job, LARGE, first=number + (number > 1)))
        await eventually(lambda: all(len(events) == 25 for events in seen[:-1]))
        for job in jobs:
            live_queue.settle(job, Outcome.COMPLETE)
        await asyncio.gather(*readers)

    assert [outline(events) for events in seen[:-1]] == [["start", *[LARGE] * 24, "end"]] * 29


async def test_readers_follow_a_moved_job(live_queue, client, redis_url):
    job = start(live_queue)
    live_queue.run(emit_call(job, "a"))
    live_queue.settle(job, Outcome.RELEASE)
    async with AsyncClient(redis_url) as async_client:
        in_thread, in_loop = client.stream(job.id, timeout=10), async_client.stream(job.id, timeout=10)
        assert [await anext(in_loop), await anext(in_loop)] == list(islice(in_thread, 2))

        Runner(live_queue).do("move", change=BulkChange("there"), state="ready")
        with LiveQueue(redis_url, "there") as there:
            moved = there.claim_one()
            there.run(emit_call(moved, "b"))
            there.settle(moved, Outcome.COMPLETE)

        assert outline([event async for event in in_loop]) == outline(in_thread) == ["gap", "start", "b", "end"]


def test_the_stream_of_a_deleted_job_ends_with_an_error(live_queue, client):
    job = start(live_queue)
    live_queue.run(emit_call(job, "a"))
    live_queue.settle(job, Outcome.RELEASE)
    events = client.stream(job.id, timeout=10)
    assert outline(islice(events, 2)) == ["start", "a"]

    client.delete(job.id)

    with pytest.raises(JobNotFound):
        next(events)
