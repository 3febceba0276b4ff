"""Ended jobs stay in Postgres when Redis forgets them, until somebody deletes them."""

from collections.abc import AsyncIterator
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from leaseforge.core.transitions.actions.jobs import delete_job
from leaseforge.core.transitions.actions.journal_setting import disable_journal
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.journal.history import JobHistory
from leaseforge.features.journal.postgres import Connection, ConnectionPool
from leaseforge.model.errors import BadInput, JobNotFound, JournalUnavailable
from leaseforge.model.states import JobState
from leaseforge.store.async_store import Store
from tests.engine.features.journal.copies import copy_all
from tests.support.live_queue import LiveQueue, trim_call


@pytest.fixture
async def history(journal_dsn: str, store: Store) -> AsyncIterator[JobHistory]:
    opened = JobHistory(store, journal_dsn)
    async with opened.running():
        yield opened


def complete(live_queue: LiveQueue, **options: object) -> str:
    job_id = live_queue.add("mail", b'{"to": "ada"}', **options)
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE, result=b'"sent"')
    return job_id


def forget(live_queue: LiveQueue, *ids: str) -> None:
    """Redis removes the completed jobs, as it does after their retention."""
    live_queue.age("completed", list(ids), 60_000)
    live_queue.run(trim_call(live_queue.name, age_ms=1))


async def test_a_job_that_redis_forgot_is_found_with_its_content(
    history: JobHistory, journal_dsn: str, store: Store, live_queue: LiveQueue
) -> None:
    job_id = complete(live_queue, tags=("a",))
    await copy_all(store, journal_dsn)
    forget(live_queue, job_id)

    job = await history.get_job(job_id)

    assert (job.queue, job.type, job.state, job.tags) == (live_queue.name, "mail", JobState.COMPLETED, ("a",))
    assert (job.payload, job.result, job.is_in_journal) == (b'{"to": "ada"}', b'"sent"', True)


async def test_a_deleted_job_is_not_found_before_and_after_postgres_knows(
    history: JobHistory, journal_dsn: str, store: Store, live_queue: LiveQueue, database: Connection
) -> None:
    job_id = complete(live_queue)
    await copy_all(store, journal_dsn)
    live_queue.run(delete_job(job_id))

    with pytest.raises(JobNotFound):
        await history.get_job(job_id)
    await copy_all(store, journal_dsn)
    with pytest.raises(JobNotFound):
        await history.get_job(job_id)

    row = await database.fetchrow("SELECT payload, result, record FROM leaseforge.jobs")
    assert row is not None
    assert tuple(row) == (None, None, b"")


async def test_deleting_a_job_that_redis_forgot_erases_it_in_postgres(
    history: JobHistory, journal_dsn: str, store: Store, live_queue: LiveQueue, database: Connection
) -> None:
    job_id = complete(live_queue)
    await copy_all(store, journal_dsn)
    forget(live_queue, job_id)

    await history.delete_job(job_id)

    with pytest.raises(JobNotFound):
        await history.delete_job(job_id)
    assert await database.fetchval("SELECT payload FROM leaseforge.jobs") is None
    assert (await history.search()).items == ()


@pytest.mark.parametrize("job_id", ["nonsense", "00000000-0000-4000-8000-000000000001"])
async def test_unknown_ids_are_not_found(history: JobHistory, job_id: str) -> None:
    with pytest.raises(JobNotFound):
        await history.get_job(job_id)


async def test_without_a_journal_deletions_are_unknown_so_nothing_is_found(
    history: JobHistory, journal_dsn: str, store: Store, live_queue: LiveQueue
) -> None:
    job_id = complete(live_queue)
    await copy_all(store, journal_dsn)
    await store.run(disable_journal())

    with pytest.raises(JobNotFound):
        await history.get_job(job_id)


async def test_search_finds_ended_jobs_newest_first_page_by_page(
    history: JobHistory, journal_dsn: str, store: Store, live_queue: LiveQueue
) -> None:
    ended = [complete(live_queue) for _ in range(5)]
    live_queue.add()
    await copy_all(store, journal_dsn)
    forget(live_queue, *ended[:3])

    page = await history.search(limit=2)
    found = [*page.items]
    while page.next:
        page = await history.search(place=page.next, limit=2)
        found += page.items

    assert {job.id for job in found} == set(ended)
    assert len(found) == len(ended)
    created = [job.created_at for job in found if job.created_at]
    assert len(created) == len(ended)
    assert created == sorted(created, reverse=True)


async def test_search_filters(history: JobHistory, journal_dsn: str, store: Store, live_queue: LiveQueue) -> None:
    completed = complete(live_queue, tags=("a", "b"), created_by="ada")
    dead = live_queue.add("report")
    live_queue.kill(dead)
    await copy_all(store, journal_dsn)
    hour, now = timedelta(hours=1), datetime.now(UTC)

    async def find(**wanted: Any) -> set[str]:
        return {job.id for job in (await history.search(**wanted)).items}

    assert await find() == {completed, dead}
    assert await find(type="mail") == {completed}
    assert await find(state=JobState.DEAD) == {dead}
    assert await find(tag="b") == {completed}
    assert await find(created_by="ada") == {completed}
    assert await find(queues=["other"]) == set()
    assert await find(created_from=now - hour, created_before=now + hour) == {completed, dead}
    assert await find(created_before=now - hour) == set()
    assert await find(type="no\0type") == set()
    with pytest.raises(BadInput, match="state"):
        await find(state=JobState.READY)


async def test_without_postgres_the_error_says_so(store: Store) -> None:
    history = JobHistory(store, "postgresql://nobody@127.0.0.1:1/none")
    async with history.running():
        with pytest.raises(JournalUnavailable, match="cannot be reached"):
            await history.search()


async def test_an_invalid_address_is_explained_without_its_password() -> None:
    pool = ConnectionPool("postgresql://shop:hush/hush@db.example.com/jobs")
    async with pool.running():
        with pytest.raises(JournalUnavailable, match="encode special characters") as refused:
            async with pool.transaction():
                pass
    assert "hush" not in str(refused.value)
