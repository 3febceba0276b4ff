import asyncio
from collections.abc import AsyncIterator
from contextlib import aclosing, asynccontextmanager
from typing import Any

import pytest

from leaseforge.core.transitions.actions.queues import pause_queue
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.model.errors import JobNotFound, StoreUnavailable
from leaseforge.model.validation import new_job
from leaseforge.observability.heartbeats import LoopHeartbeats
from leaseforge.store.async_store import Store
from leaseforge_control.live import poller as live_module
from leaseforge_control.live import snapshot_cache
from leaseforge_control.live.poller import Live, TooManyStreams, Topic, Update
from leaseforge_control.live.snapshot import Snapshot
from tests.support import eventually
from tests.support.waiting import PATIENCE_S


class Counted:
    """A page's reading that counts how often it is done."""

    def __init__(self) -> None:
        self.times = 0
        self.fails_with: Exception | None = None

    async def __call__(self, _store: Store, _snapshot: Snapshot, *args: Any) -> Any:
        self.times += 1
        if self.fails_with:
            raise self.fails_with.with_traceback(None)  # or it grows with each raise
        return (*args, self.times)


@asynccontextmanager
async def running(live: Live) -> AsyncIterator[asyncio.Event]:
    stop = asyncio.Event()
    polling = asyncio.create_task(live.run(stop))
    try:
        yield stop
    finally:
        stop.set()
        await polling


@asynccontextmanager
async def polling(store: Store, *, every_s: float = 0.02) -> AsyncIterator[tuple[Live, asyncio.Event]]:
    live = Live(store, every_s=every_s)
    async with running(live) as stop:
        yield live, stop


async def next_update(updates: AsyncIterator[Update | None]) -> Update:
    async with asyncio.timeout(PATIENCE_S):
        while (update := await anext(updates)) is None:  # a keepalive
            pass
    return update


async def test_many_listeners_of_a_page_cost_one_reading(store: Store) -> None:
    counted = Counted()
    async with polling(store, every_s=60) as (live, _):
        listeners = [live.subscribe(Topic(counted)).updates() for _ in range(50)]
        waiting = [asyncio.create_task(next_update(updates)) for updates in listeners]

        seen = await asyncio.gather(*waiting)

        assert len({id(update) for update in seen}) <= 2
        assert counted.times <= 2
        for updates in listeners:
            await updates.aclose()  # type: ignore[attr-defined]  # it is a generator
        assert live.topics == 0


async def test_with_nobody_listening_nothing_is_read(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    polls = 0

    async def count_polls(_store: Store) -> Snapshot:
        nonlocal polls
        polls += 1
        return Snapshot.of([], [])

    monkeypatch.setattr(snapshot_cache, "read_snapshot", count_polls)
    async with polling(store) as (live, _):
        async with aclosing(live.subscribe(Topic(Counted())).updates()) as updates:  # type: ignore[type-var]
            await next_update(updates)
            await next_update(updates)
        after = polls
        live.refresh()
        await eventually(lambda: not live._wake.is_set())
        assert polls == after


async def test_a_change_is_seen_at_once_when_nudged(store: Store) -> None:
    await store.run(enqueue_job(new_job("echo", queue="mail")))
    async with polling(store, every_s=60) as (live, _):
        updates = live.subscribe(Topic(Counted())).updates()
        first = await next_update(updates)
        assert first.snapshot is not None
        assert not first.snapshot.queues[0].paused

        await store.run(pause_queue("mail"))
        live.refresh()

        second = await next_update(updates)
        assert second.snapshot is not None
        assert second.snapshot.queues[0].paused


async def test_a_reading_under_way_when_a_user_acts_does_not_undo_it_on_their_pages(store: Store) -> None:
    """Their own pages wait for one that was begun afterwards; nobody else's do."""
    reading, go_on = asyncio.Event(), asyncio.Event()

    async def slow(_store: Store, _snapshot: Snapshot) -> str:
        if paused.is_set():
            return "paused"
        reading.set()
        await go_on.wait()
        return "runs"

    paused = asyncio.Event()
    async with polling(store, every_s=60) as (live, _):
        topic = Topic(slow)
        own, others = (live.subscribe(topic, session=session).updates() for session in ("own", "other"))
        first_of_others = asyncio.create_task(next_update(others))
        first_of_own = asyncio.create_task(next_update(own))
        await reading.wait()

        paused.set()
        live.refresh("own")
        go_on.set()

        assert (await first_of_others).data == "runs"
        assert (await first_of_own).data == "paused"


async def test_a_redis_error_is_reported_until_redis_recovers(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    async def unavailable(_store: Store) -> Snapshot:
        raise StoreUnavailable("Redis is away")

    async with polling(store) as (live, _):
        updates = live.subscribe(Topic(Counted())).updates()
        await next_update(updates)
        with monkeypatch.context() as patch:
            patch.setattr(snapshot_cache, "read_snapshot", unavailable)

            async def told() -> bool:
                return (await next_update(updates)).trouble == "Redis is away"

            await eventually(told)

        async def recovered() -> bool:
            return not (await next_update(updates)).trouble

        await eventually(recovered)


async def test_a_removed_item_is_reported_and_others_continue(store: Store) -> None:
    lost, fine = Counted(), Counted()
    lost.fails_with = JobNotFound("x")
    async with polling(store) as (live, _):
        gone = await next_update(live.subscribe(Topic(lost)).updates())
        still = await next_update(live.subscribe(Topic(fine)).updates())

    assert gone.gone
    assert not still.gone


async def test_a_defect_in_one_page_does_not_end_live_updates(store: Store) -> None:
    broken, fine = Counted(), Counted()
    broken.fails_with = RuntimeError("a defect")
    async with polling(store) as (live, _):
        failing = live.subscribe(Topic(broken)).updates(keepalive_s=0.1)
        assert await asyncio.wait_for(anext(failing), PATIENCE_S) is None
        broken.fails_with = None

        update = await next_update(live.subscribe(Topic(fine)).updates())

        [times] = update.data
        assert 1 <= times <= fine.times


async def test_listeners_end_when_the_server_stops(store: Store) -> None:
    async with polling(store) as (live, stop):
        updates = live.subscribe(Topic(Counted())).updates()
        await next_update(updates)

        async def drain() -> None:
            async for _ in updates:
                pass

        draining = asyncio.create_task(drain())
        stop.set()

        await asyncio.wait_for(draining, PATIENCE_S)


async def test_silence_is_broken_by_keepalives(store: Store) -> None:
    async with polling(store, every_s=60) as (live, _):
        updates = live.subscribe(Topic(Counted())).updates(keepalive_s=0.05)
        async with asyncio.timeout(PATIENCE_S):
            while await anext(updates) is None:  # keepalives can precede the first update
                pass

        assert await asyncio.wait_for(anext(updates), PATIENCE_S) is None


async def test_a_page_that_is_opened_never_shows_what_was_read_before(store: Store) -> None:
    topic = Topic(Counted())
    async with polling(store, every_s=60) as (live, _):
        early = live.subscribe(topic).updates()
        before = await next_update(early)

        late = await next_update(live.subscribe(topic).updates())

        assert late.at > before.at
        assert late.data > before.data


async def test_different_pages_have_a_bound(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(live_module, "MAX_TOPICS", 2)
    live = Live(store)
    counted = Counted()
    taken = [live.subscribe(Topic(counted, (number,))) for number in range(2)]

    with pytest.raises(TooManyStreams):
        live.subscribe(Topic(counted, (3,)), user="ada")
    taken.append(live.subscribe(Topic(counted, (1,)), user="ada"))
    taken.pop(0)

    taken.append(live.subscribe(Topic(counted, (3,)), user="ada"))
    assert live.topics == 2


async def test_tabs_of_one_account_have_a_bound(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(live_module, "MAX_STREAMS_PER_USER", 2)
    topic = Topic(Counted())
    async with polling(store) as (live, _):
        tabs = [live.subscribe(topic, user="ada").updates() for _ in range(2)]

        with pytest.raises(TooManyStreams):
            live.subscribe(topic, user="ada")
        bob = live.subscribe(topic, user="bob")
        await next_update(tabs[0])
        await tabs[0].aclose()  # type: ignore[attr-defined]  # it is a generator
        ada = live.subscribe(topic, user="ada")

        assert (live.streams_of("ada"), live.streams_of("bob")) == (2, 1)
        del tabs, bob, ada  # none of these ever began
        assert (live.topics, live.streams_of("ada"), live.streams_of("bob")) == (0, 0, 0)


class Clock:
    now = 0.0

    def __call__(self) -> float:
        return self.now


async def test_a_poller_with_nobody_to_read_for_does_not_look_stalled(store: Store) -> None:
    clock, idle = Clock(), Topic(Counted(), loop="events")
    heartbeats = LoopHeartbeats(clock)
    async with running(Live(store, every_s=0.02, heartbeats=heartbeats, always_polled=[idle])):
        for _ in range(3):
            clock.now += 100
            await eventually(lambda: heartbeats.ages_s() == {"live": 0, "events": 0})


async def test_a_reading_that_does_not_come_back_shows_in_the_age_of_its_loops(store: Store) -> None:
    clock, go_on = Clock(), asyncio.Event()
    heartbeats = LoopHeartbeats(clock)

    async def wait(_store: Store, _snapshot: Snapshot, *_: Any) -> None:
        await go_on.wait()

    stuck = Topic(wait, loop="events")
    live = Live(store, every_s=0.02, heartbeats=heartbeats, always_polled=[stuck])
    async with running(live):
        await eventually(lambda: "events" in heartbeats.ages_s())
        updates = live.subscribe(stuck).updates(keepalive_s=0.1)
        assert await asyncio.wait_for(anext(updates), PATIENCE_S) is None
        clock.now += 100
        assert await asyncio.wait_for(anext(updates), PATIENCE_S) is None

        assert heartbeats.ages_s() == {"live": 100, "events": 100}
        go_on.set()
        await next_update(updates)
        await eventually(lambda: heartbeats.ages_s() == {"live": 0, "events": 0})


async def test_a_reading_that_fails_again_and_again_shows_in_the_age_of_its_loop_alone(store: Store) -> None:
    clock, broken, fine = Clock(), Counted(), Counted()
    broken.fails_with = RuntimeError("a defect")
    heartbeats, topic = LoopHeartbeats(clock), Topic(broken, loop="events")
    live = Live(store, every_s=0.02, heartbeats=heartbeats, always_polled=[topic])
    async with running(live):
        await eventually(lambda: "events" in heartbeats.ages_s())
        broken_updates, fine_updates = live.subscribe(topic).updates(), live.subscribe(Topic(fine)).updates()
        waiting = asyncio.create_task(next_update(broken_updates))
        await next_update(fine_updates)
        clock.now += 100
        await next_update(fine_updates)
        await next_update(fine_updates)

        assert heartbeats.ages_s() == {"live": 0, "events": 100}
        assert heartbeats.crashes["events"] >= 1
        assert "live" not in heartbeats.crashes
        waiting.cancel()
