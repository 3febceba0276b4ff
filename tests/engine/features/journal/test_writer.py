"""The writer's loop survives crashes and outages without losing a change."""

import asyncio
import signal
import sys
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from unittest.mock import patch

import pytest

from leaseforge import Client
from leaseforge.core.queries.find_queues import filter_queues
from leaseforge.core.queries.journal import read_journal_call
from leaseforge.core.transitions.actions.jobs import delete_job
from leaseforge.core.transitions.actions.journal_setting import enable_journal
from leaseforge.core.transitions.enqueue.calls import enqueue_call, register_queue
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.journal.changes import journal_state
from leaseforge.features.journal.postgres import Connection, connect
from leaseforge.features.journal.reconcile import reconcile
from leaseforge.features.journal.status import journal_status
from leaseforge.features.journal.tables import Coverage, read_cursors
from leaseforge.features.journal.writer import JournalProgress, pause_after_copy, run_journal
from leaseforge.model.errors import JournalFull
from leaseforge.model.keys import system_key
from leaseforge.model.limits import MIN_JOURNAL_ENTRIES
from leaseforge.model.states import ResultCode
from leaseforge.model.validation import new_job
from leaseforge.observability.heartbeats import LoopHeartbeats
from leaseforge.store.async_store import Store
from tests.engine.features.journal.postgres import PostgresServer
from tests.engine.features.journal.test_copying import states
from tests.engine.features.journal.test_reconcile import fill, run_all
from tests.support import eventually
from tests.support.leaseforge_processes import ROOT
from tests.support.live_queue import LiveQueue
from tests.support.processes import StartProcess

LAST = 100


@asynccontextmanager
async def writing(store: Store, dsn: str) -> AsyncIterator[JournalProgress]:
    """Runs the writer's loop during the block."""
    stop = asyncio.Event()
    progress = JournalProgress()
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(run_journal(store, dsn, stop=stop, progress=progress, every_s=0.02))
        try:
            yield progress
        finally:
            stop.set()


async def is_copied(store: Store) -> bool:
    """Returns whether Postgres has all changes."""
    state = await store.run(journal_state())
    return {bool(queue.is_on and queue.last and queue.has_copied(queue.last)) for queue in state.queues} == {True}


async def test_a_queue_that_never_had_a_job_does_not_stop_the_others(
    journal_dsn: str, store: Store, live_queue: LiveQueue, database: Connection
) -> None:
    await store.run(register_queue("a-schedule-only", after_first_job=True))
    job_id = live_queue.add()

    async with writing(store, journal_dsn) as progress:
        await eventually(
            lambda: progress.error or live_queue.run(read_journal_call(live_queue.name)).copied, within_s=30
        )

    assert progress.error == ""
    assert await states(database) == {job_id: "ready"}
    assert (await reconcile(store, journal_dsn)).queues == 1


@pytest.mark.parametrize("has_producer_survived", [True, False])
async def test_first_job_of_a_new_queue_is_copied_also_if_it_ends_at_once(
    journal_dsn: str, store: Store, live_queue: LiveQueue, database: Connection, has_producer_survived: bool
) -> None:
    job = new_job("work", queue=live_queue.name)
    live_queue.run(register_queue(live_queue.name))
    live_queue.run(enqueue_call(live_queue.name, [job]))
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)
    if has_producer_survived:
        live_queue.run(register_queue(live_queue.name, after_first_job=True))

    await reconcile(store, journal_dsn)

    assert await states(database) == {job.id: "completed"}


async def test_among_many_idle_queues_only_the_changed_one_is_read(
    journal_dsn: str, store: Store, live_queue: LiveQueue, database: Connection, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("leaseforge.features.journal.writer._READ_ALL_EVERY_S", 3600)
    live_queue.add()
    with Client(live_queue.url) as client:
        for number in range(10):
            client.enqueue("work", {}, queue=f"idle-{number}")

    async with writing(store, journal_dsn) as progress:
        with patch("leaseforge.features.journal.writer.filter_queues", wraps=filter_queues) as checks:
            await eventually(lambda: any(len(call.args[0]) == 11 for call in checks.call_args_list), within_s=30)
        with patch("leaseforge.features.journal.changes.read_journal_call", wraps=read_journal_call) as reads:
            copied, job_id = progress.copied, live_queue.add()
            await eventually(lambda: progress.copied > copied, within_s=30)

    assert (await states(database))[job_id] == "ready"
    assert {call.args for call in reads.call_args_list} == {(live_queue.name,)}


async def test_a_writer_killed_between_any_two_steps_loses_nothing(
    processes: StartProcess, journal_dsn: str, store: Store, live_queue: LiveQueue, database: Connection
) -> None:
    """Each time the next writer continues. The last one lives."""
    expected: dict[str, str] = {}
    for step in [*range(16), LAST]:
        ended, removed, ready = live_queue.add_many(3, priority=step)
        live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)
        live_queue.run(delete_job(removed))
        expected |= {ended: "completed", removed: "removed", ready: "ready"}
        live_queue.raw.delete(system_key("leader:journal"))
        env = {"LEASEFORGE_REDIS_URL": live_queue.url, "LEASEFORGE_PG_DSN": journal_dsn, "LAST_STEP": str(step)}
        writer = processes([sys.executable, "-m", "tests.engine.features.journal.dying_writer"], env=env, cwd=ROOT)
        if step != LAST:
            assert await asyncio.to_thread(writer.wait) == -signal.SIGKILL

    await eventually(lambda: is_copied(store), within_s=30)

    assert await states(database) == expected


async def test_killed_producers_lose_no_job_that_was_acknowledged(
    processes: StartProcess, journal_dsn: str, store: Store, live_queue: LiveQueue
) -> None:
    acknowledged: set[str] = set()
    env = {"LEASEFORGE_REDIS_URL": live_queue.url, "COUNT": "200"}
    async with writing(store, journal_dsn):
        for lines in (1, 20, 50, 200):
            producer = processes([sys.executable, "-m", "tests.faults.producing"], env=env, cwd=ROOT)
            await eventually(lambda: producer.output().count("\n") >= lines, within_s=60)  # noqa: B023
            producer.signal(signal.SIGKILL)
            await asyncio.to_thread(producer.wait)
            acknowledged |= {text.split()[1] for text in producer.output().splitlines() if len(text.split()) == 2}
        await eventually(lambda: is_copied(store))
    live_queue.raw.flushdb()

    await reconcile(store, journal_dsn)

    with LiveQueue(live_queue.url, "default") as queue:
        assert run_all(queue) == Counter(acknowledged)


async def test_the_writer_restores_what_redis_loses(journal_dsn: str, store: Store, live_queue: LiveQueue) -> None:
    unfinished, _ = fill(live_queue, 70)
    async with writing(store, journal_dsn) as progress:
        await eventually(lambda: is_copied(store))
        live_queue.raw.flushdb()
        await eventually(lambda: progress.restored == len(unfinished) + 70 // 7)
        newest = live_queue.add()
        await eventually(lambda: is_copied(store))

        assert run_all(live_queue) == Counter([*unfinished, newest])


@pytest.mark.parametrize(
    ("took_s", "waiting", "pause_s"),
    [(0.3, 0.0, 0.2), (0.3, 0.01, 0.6), (0.3, 0.5, 0.0), (70.0, 0.01, 1.0)],
)
def test_the_writer_pauses_longer_after_slow_copies_but_never_long(
    took_s: float, waiting: float, pause_s: float
) -> None:
    assert pause_after_copy(took_s, waiting, every_s=0.2) == pause_s


async def test_one_writer_copies_and_the_other_waits(journal_dsn: str, store: Store) -> None:
    async with writing(store, journal_dsn) as first, writing(store, journal_dsn) as second:
        await eventually(lambda: first.is_leader or second.is_leader)

        assert first.is_leader != second.is_leader


async def test_the_writer_stops_during_a_long_comparison_which_is_repeated_later(
    journal_dsn: str, database: Connection, store: Store, live_queue: LiveQueue
) -> None:
    stop = asyncio.Event()

    class StopAtFirstPage(LoopHeartbeats):
        beats = 0

        def beat(self, loop: str) -> None:
            super().beat(loop)
            self.beats += 1
            if self.beats == 3:  # after those of the loop and of the first copy
                stop.set()

    live_queue.add()
    await run_journal(store, journal_dsn, stop=stop, heartbeats=StopAtFirstPage())
    assert (await read_cursors(database))[live_queue.name].coverage is Coverage.GAP

    await reconcile(store, journal_dsn)
    assert (await read_cursors(database))[live_queue.name].coverage is Coverage.COMPLETE


async def test_while_postgres_is_away_jobs_end_and_new_ones_are_refused_when_the_journal_is_full(
    postgres: PostgresServer, journal_dsn: str, store: Store, live_queue: LiveQueue
) -> None:
    await store.run(enable_journal(max_entries=MIN_JOURNAL_ENTRIES, when_full="refuse"))
    expected = {}
    async with writing(store, journal_dsn) as progress:
        expected[live_queue.add()] = "ready"
        await eventually(lambda: is_copied(store))
        postgres.stop()
        try:
            for _ in range(MIN_JOURNAL_ENTRIES - 1):
                expected[live_queue.add()] = "ready"
            with pytest.raises(JournalFull):
                live_queue.add()
            for job in live_queue.claim(100):
                assert live_queue.settle(job, Outcome.COMPLETE) is ResultCode.OK
                expected[job.id] = "completed"
            await eventually(lambda: progress.error)
            assert "Postgres cannot be reached" in (await journal_status(store, journal_dsn)).error
        finally:
            postgres.start()
        await eventually(lambda: is_copied(store), within_s=60)
        expected[live_queue.add()] = "ready"
        await eventually(lambda: is_copied(store))

    async with connect(journal_dsn) as connection:
        assert await states(connection) == expected
