"""Postgres gets each accepted job and each end of a job."""

import asyncio

from leaseforge.core.transitions.actions.jobs import cancel_job, delete_job, retry_job
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.journal.changes import journal_state
from leaseforge.features.journal.postgres import Connection
from leaseforge.features.journal.tables import delete_old_jobs
from leaseforge.store.async_store import Store
from tests.engine.features.journal.copies import copy_all
from tests.support.live_queue import LiveQueue, trim_call


async def states(database: Connection) -> dict[str, str]:
    return {str(row["id"]): row["state"] for row in await database.fetch("SELECT id, state FROM leaseforge.jobs")}


async def test_postgres_has_each_job_in_the_state_in_which_it_ended(
    journal_dsn: str, store: Store, live_queue: LiveQueue, database: Connection
) -> None:
    expected = {}
    completed = live_queue.add(tags=("mail",), priority=5)
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE, result=b'"done"')
    expected[completed] = "completed"
    dead = live_queue.add()
    live_queue.kill(dead)
    expected[dead] = "dead"
    retrying = live_queue.add()
    live_queue.settle(
        live_queue.claim_one(), Outcome.FAIL, error_kind="Flaky", error_message="first\0try", delay_ms=60_000
    )
    expected[retrying] = "retrying"
    expected[live_queue.add(delay_ms=3_600_000)] = "scheduled"
    cancelled, deleted, ready = live_queue.add_many(3)
    live_queue.run(cancel_job(cancelled, action_id="1"))
    live_queue.run(delete_job(deleted))
    expected |= {cancelled: "cancelled", deleted: "removed", ready: "ready"}

    await copy_all(store, journal_dsn)

    assert await states(database) == expected
    row = await database.fetchrow("SELECT * FROM leaseforge.jobs WHERE id = $1", completed)
    assert row is not None
    assert (row["tags"], row["priority"], row["result"]) == (["mail"], 5, b'"done"')
    assert row["finished_at"] >= row["created_at"]


async def test_a_job_that_disappears_keeps_its_end_and_without_one_is_removed(
    journal_dsn: str, store: Store, live_queue: LiveQueue, database: Connection
) -> None:
    ended, deleted = live_queue.add_many(2)
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)
    await copy_all(store, journal_dsn)

    live_queue.age("completed", [ended], 60_000)
    live_queue.run(trim_call(live_queue.name, age_ms=1))
    live_queue.run(delete_job(deleted))
    await copy_all(store, journal_dsn)

    assert await states(database) == {ended: "completed", deleted: "removed"}


async def test_an_id_that_is_used_again_names_the_new_job(
    journal_dsn: str, store: Store, live_queue: LiveQueue, database: Connection
) -> None:
    job_id = live_queue.add(id="00000000-0000-4000-8000-000000000001")
    live_queue.kill(job_id)
    live_queue.run(retry_job(job_id, action_id="1"))
    await copy_all(store, journal_dsn)
    live_queue.run(delete_job(job_id))
    live_queue.add("other", id=job_id)

    await copy_all(store, journal_dsn)

    assert await states(database) == {job_id: "ready"}


async def test_several_writers_at_once_copy_everything(
    journal_dsn: str, store: Store, live_queue: LiveQueue, database: Connection
) -> None:
    jobs = [job_id for _ in range(10) for job_id in live_queue.add_many(100)]

    await asyncio.gather(*(copy_all(store, journal_dsn) for _ in range(4)))

    assert await states(database) == dict.fromkeys(jobs, "ready")
    [queue] = (await store.run(journal_state())).queues
    assert queue.waiting == 0


async def test_old_ended_jobs_are_deleted_and_unfinished_ones_kept(
    journal_dsn: str, store: Store, live_queue: LiveQueue, database: Connection
) -> None:
    _, kept = live_queue.add_many(2)
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)
    await copy_all(store, journal_dsn)
    assert await delete_old_jobs(database, keep_days=1) == 0
    await database.execute("UPDATE leaseforge.jobs SET finished_at = finished_at - interval '2 days'")

    assert await delete_old_jobs(database, keep_days=1) == 1

    assert await states(database) == {kept: "ready"}
