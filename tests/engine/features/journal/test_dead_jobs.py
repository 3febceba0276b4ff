"""After a loss of Redis, the dead jobs that it had come back, and no others."""

import asyncio
from collections import Counter

import pytest

from leaseforge.core.queries.error_groups import list_error_groups
from leaseforge.core.transitions.actions.jobs import DeleteOptions, delete_job, retry_job
from leaseforge.core.transitions.actions.journal_setting import disable_journal, enable_journal
from leaseforge.core.transitions.actions.queues import configure_queue, purge_dead_jobs
from leaseforge.features.journal.copying import copy_changes
from leaseforge.features.journal.dead_jobs import forget_trimmed_in_all_queues
from leaseforge.features.journal.reconcile import reconcile, sync_setting
from leaseforge.features.journal.tables import delete_old_jobs
from leaseforge.features.journal.writer import JournalProgress, run_journal
from leaseforge.model.states import JobState
from tests.engine.features.journal.copies import Backup, copy_all
from tests.engine.features.journal.test_reconcile import run_all
from tests.support import eventually


def die(live_queue, *, days_ago=0):
    job_id = live_queue.add(payload=b"[7]")
    live_queue.kill(job_id, error_message="no mailbox")
    if days_ago:
        live_queue.age("dead", [job_id], days_ago * 86_400_000)
        died_at = int(live_queue.raw.zscore(live_queue.key("dead"), job_id))
        live_queue.raw.hset(live_queue.record_key(job_id), "finished_at", died_at)
    return job_id


def dead_ids(live_queue):
    return {job.id for job in live_queue.jobs(JobState.DEAD)}


async def lose_and_restore(store, dsn, live_queue):
    live_queue.raw.flushdb()
    await reconcile(store, dsn)
    return dead_ids(live_queue)


async def test_the_writer_restores_a_dead_job_into_its_group_and_a_retry_runs_it(journal_dsn, store, live_queue):
    before = live_queue.job(die(live_queue))
    await copy_all(store, journal_dsn)
    live_queue.raw.flushdb()

    stop, progress = asyncio.Event(), JournalProgress()
    writer = asyncio.create_task(run_journal(store, journal_dsn, stop=stop, progress=progress, every_s=0.01))
    await eventually(lambda: progress.restored == 1)
    stop.set()
    await writer

    after = live_queue.job(before.id)
    for name in ("state", "payload", "error", "reason", "attempts", "finished_at", "group"):
        assert getattr(after, name) == getattr(before, name), name
    assert [(group.message, group.size) for group in live_queue.run(list_error_groups()).items] == [("no mailbox", 1)]
    live_queue.run(retry_job(before.id, action_id="1"))
    assert run_all(live_queue) == Counter([before.id])


@pytest.mark.parametrize("erase", [False, True])
@pytest.mark.parametrize("loss", ["empty", "older backup"])
async def test_purged_jobs_do_not_come_back(journal_dsn, store, live_queue, database, erase, loss):
    purged, kept = die(live_queue, days_ago=1), die(live_queue)
    await copy_all(store, journal_dsn)
    backup = Backup(live_queue.raw)
    options = DeleteOptions(erase=erase)
    live_queue.run(purge_dead_jobs(live_queue.name, before_ms=live_queue.now_ms() - 60_000, options=options))
    await copy_all(store, journal_dsn)

    live_queue.raw.flushdb() if loss == "empty" else backup.restore()
    await reconcile(store, journal_dsn)

    assert dead_ids(live_queue) == {kept}
    assert not live_queue.raw.exists(live_queue.record_key(purged))
    assert await database.fetchval("SELECT payload FROM leaseforge.jobs WHERE id = $1", purged) is None


async def test_a_job_that_a_writer_of_1_6_has_erased_does_not_come_back_with_a_backup(
    journal_dsn, store, live_queue, database
):
    die(live_queue)
    await copy_all(store, journal_dsn)
    backup = Backup(live_queue.raw)
    live_queue.add()
    await copy_all(store, journal_dsn)
    await database.execute("UPDATE leaseforge.jobs SET state = 'removed', record = '' WHERE state = 'dead'")

    backup.restore()
    await reconcile(store, journal_dsn)

    assert dead_ids(live_queue) == set()


@pytest.mark.parametrize("is_noticed", [False, True])
async def test_a_job_that_was_deleted_while_the_journal_was_off_does_not_come_back(
    journal_dsn, store, live_queue, database, is_noticed
):
    kept, deleted = die(live_queue), die(live_queue)
    await copy_all(store, journal_dsn)
    await store.run(disable_journal())
    if is_noticed:
        await sync_setting(store, database)
    live_queue.run(delete_job(deleted, options=DeleteOptions(erase=True)))
    await store.run(enable_journal(max_entries=1000, when_full="accept"))
    await copy_all(store, journal_dsn)

    assert await lose_and_restore(store, journal_dsn, live_queue) == {kept}


async def test_a_job_beyond_the_limit_of_its_queue_stays_in_the_history(journal_dsn, store, live_queue, database):
    trimmed, kept = die(live_queue, days_ago=2), die(live_queue, days_ago=1)
    await copy_all(store, journal_dsn)
    live_queue.run(configure_queue(live_queue.name, {"dead_keep": 1}))
    live_queue.sweep()
    assert (await reconcile(store, journal_dsn)).restored == 0

    await forget_trimmed_in_all_queues(store, database)

    assert await lose_and_restore(store, journal_dsn, live_queue) == {kept}
    assert await database.fetchval("SELECT payload FROM leaseforge.jobs WHERE id = $1", trimmed) == b"[7]"


@pytest.mark.parametrize("is_noticed", [False, True])
async def test_lost_jobs_do_not_count_as_trimmed(journal_dsn, store, live_queue, database, is_noticed):
    job_id = die(live_queue)
    await copy_all(store, journal_dsn)
    live_queue.raw.flushdb()
    await sync_setting(store, database)
    if is_noticed:
        await copy_changes(store, database, live_queue.name)

    await forget_trimmed_in_all_queues(store, database)

    await reconcile(store, journal_dsn)
    assert dead_ids(live_queue) == {job_id}


async def test_an_old_job_from_before_the_journal_is_copied_and_outlasts_its_retention(
    dsn, store, live_queue, database
):
    job_id = die(live_queue, days_ago=200)
    await store.run(enable_journal(max_entries=1000, when_full="refuse"))
    await copy_all(store, dsn)

    assert await delete_old_jobs(database, keep_days=90) == 0
    assert await lose_and_restore(store, dsn, live_queue) == {job_id}


async def test_a_job_that_completed_after_an_old_backup_is_not_dead_again(journal_dsn, store, live_queue):
    job_id = die(live_queue)
    await copy_all(store, journal_dsn)
    backup = Backup(live_queue.raw)
    live_queue.run(retry_job(job_id, action_id="1"))
    run_all(live_queue)
    await copy_all(store, journal_dsn)

    backup.restore()
    await reconcile(store, journal_dsn)

    assert live_queue.state(job_id) is JobState.COMPLETED
