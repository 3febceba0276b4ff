"""A producer that waits for Postgres gets its answer when the job is there."""

import asyncio

import pytest

from leaseforge.core.queries.queues import list_queue_names
from leaseforge.core.transitions.actions.journal_setting import wait_for_postgres
from leaseforge.core.transitions.enqueue.calls import enqueue_job, enqueue_jobs
from leaseforge.features.journal.postgres import Connection
from leaseforge.features.journal.writer import run_journal
from leaseforge.model.errors import BadInput, JournalLate
from leaseforge.model.states import ResultCode
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store


async def test_the_job_is_in_postgres_when_the_call_returns(
    journal_dsn: str, store: Store, database: Connection
) -> None:
    stop = asyncio.Event()
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(run_journal(store, journal_dsn, stop=stop, every_s=0.02))
        # The second queue is used for the first time.
        for queue in ("mail", "new"):
            stored = await store.run(enqueue_job(new_job("work", queue=queue, durability="journal")))

            found = await database.fetchval("SELECT state FROM leaseforge.jobs WHERE id = $1", stored.id)
            assert found == "ready"
        both = [new_job("work", queue=queue, durability="journal") for queue in ("mail", "new")]
        await store.run(enqueue_jobs(both))
        assert await database.fetchval("SELECT count(*) FROM leaseforge.jobs") == 4
        stop.set()


async def test_without_a_writer_the_call_fails_and_may_be_repeated(journal_dsn: str, store: Store) -> None:
    job = new_job("work", queue="mail")
    await store.run(enqueue_job(job))

    with pytest.raises(JournalLate, match="stored in Redis"):
        await store.run(wait_for_postgres(["mail"], timeout_s=0.05))

    assert (await store.run(enqueue_job(job))).answer is ResultCode.DUPLICATE


async def test_while_the_journal_is_off_nothing_is_stored(store: Store) -> None:
    with pytest.raises(BadInput, match="leaseforge journal enable"):
        await store.run(enqueue_job(new_job("work", queue="mail", durability="journal")))

    assert await store.run(list_queue_names()) == []


def test_an_unknown_durability_is_refused() -> None:
    with pytest.raises(BadInput, match="local, replicated, journal"):
        new_job("work", durability="forever")
