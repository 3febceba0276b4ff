"""Long versions: outages of Postgres and Redis while jobs are added and run."""

import asyncio
import shutil
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from leaseforge.core.transitions.actions.journal_setting import enable_journal
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.features.journal.postgres import connect
from leaseforge.features.journal.reconcile import reconcile
from leaseforge.model.states import ResultCode
from leaseforge.store.async_store import connect as connect_store
from tests.engine.features.journal.copies import audit_restored
from tests.engine.features.journal.postgres import PostgresServer
from tests.engine.features.journal.test_copying import states
from tests.engine.features.journal.test_reconcile import run_all
from tests.engine.features.journal.test_writer import is_copied, writing
from tests.faults.servers import FaultyServer
from tests.support import eventually
from tests.support.live_queue import LiveQueue

pytestmark = [pytest.mark.soak, pytest.mark.timeout(300)]


class Load(threading.Thread):
    """Adds 20 jobs and completes 15, about 20 times a second."""

    def __init__(self, url: str) -> None:
        super().__init__()
        self.added: set[str] = set()
        self.completed: set[str] = set()
        self._url = url
        self._stopping = threading.Event()

    def run(self) -> None:
        with LiveQueue(self._url) as line:
            while not self._stopping.wait(0.05):
                self.added |= set(line.add_many(20))
                jobs = line.claim(15)
                answers = line.exchange(0, [Settlement(job.id, job.token, Outcome.COMPLETE) for job in jobs]).settled
                assert set(answers) == {ResultCode.OK}
                self.completed |= {job.id for job in jobs}

    @property
    def unfinished(self) -> set[str]:
        return self.added - self.completed

    def stop(self) -> None:
        self._stopping.set()
        self.join()


@contextmanager
def load(url: str) -> Iterator[Load]:
    """Runs the load during the block."""
    running = Load(url)
    running.start()
    try:
        yield running
    finally:
        running.stop()


async def test_postgres_is_away_for_30_seconds_under_load(postgres: PostgresServer, dsn: str, redis_url: str) -> None:
    async with connect_store(redis_url) as store:
        await store.run(enable_journal(max_entries=100_000, when_full="refuse"))
        async with writing(store, dsn) as progress:
            with load(redis_url) as jobs:
                await eventually(lambda: progress.copied > 100)
                postgres.stop()
                await asyncio.sleep(30)
                postgres.start()
                await eventually(lambda: not progress.error, within_s=30)
            await eventually(lambda: is_copied(store), within_s=60)

    async with connect(dsn) as connection:
        found = await states(connection)
    assert found == dict.fromkeys(jobs.unfinished, "ready") | dict.fromkeys(jobs.completed, "completed")
    print(f"{len(jobs.added):,} jobs, {len(jobs.completed):,} completed")


async def test_redis_starts_from_a_file_that_is_10_seconds_old(dsn: str, tmp_path: Path) -> None:
    with FaultyServer(tmp_path / "redis") as redis:
        async with connect_store(redis.url) as store, writing(store, dsn) as progress:
            await store.run(enable_journal(max_entries=100_000, when_full="refuse"))
            with load(redis.url) as jobs:
                await eventually(lambda: progress.copied > 500)
                shutil.copytree(tmp_path / "redis", tmp_path / "old")
                await asyncio.sleep(10)
            await eventually(lambda: is_copied(store), within_s=60)

    with FaultyServer(tmp_path / "old") as redis, LiveQueue(redis.url) as line:
        async with connect_store(redis.url) as store:
            result = await reconcile(store, dsn)

        assert run_all(line) == Counter(jobs.unfinished)
        audit_restored(line)
    print(f"{len(jobs.added):,} jobs, {len(jobs.completed):,} completed, {result.restored:,} corrected in Redis")
