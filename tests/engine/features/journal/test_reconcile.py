"""Reconcile restores what Redis has lost, and nothing else."""

import asyncio
from collections import Counter

import pytest

from leaseforge.core.transitions.actions.edit import edit_job
from leaseforge.core.transitions.actions.jobs import cancel_job, delete_job, restore_job, retry_job
from leaseforge.core.transitions.actions.journal_setting import disable_journal, enable_journal
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.features.journal.postgres import Connection
from leaseforge.features.journal.reconcile import reconcile
from leaseforge.model.retry_policy import Retry, revision_of
from leaseforge.model.states import JobState, ResultCode
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from tests.engine.features.journal.copies import Backup, copy_all
from tests.faults.ledger import Ledger
from tests.faults.ordered_run import OrderedRun
from tests.faults.workers import Crew
from tests.support.live_queue import LiveQueue


def fill(live_queue: LiveQueue, count: int) -> tuple[set[str], set[str]]:
    """Brings `count` jobs into all states. Returns the unfinished ones and the ended ones. A seventh is dead."""
    share = count // 7
    unfinished, ended = set(), set()
    for _ in range(share):
        live_queue.add_many(4)
        completed, dead, retrying, running = live_queue.claim(4)
        settlements = [
            Settlement(completed.id, completed.token, Outcome.COMPLETE, result=b"1"),
            Settlement(dead.id, dead.token, Outcome.FAIL, error_kind="Broken", permanent="bad"),
            Settlement(retrying.id, retrying.token, Outcome.FAIL, error_kind="Flaky", delay_ms=3_600_000),
        ]
        live_queue.exchange(0, settlements)
        [cancelled] = live_queue.add_many(1)
        live_queue.run(cancel_job(cancelled, action_id="1"))
        unfinished |= {retrying.id, running.id}
        ended |= {completed.id, dead.id, cancelled}
    for _ in range(share):
        unfinished |= {live_queue.add(delay_ms=3_600_000), live_queue.add()}
    return unfinished, ended


def run_all(live_queue: LiveQueue) -> Counter[str]:
    """Completes all unfinished jobs as a new worker would. Returns how often each ran."""
    ran: Counter[str] = Counter()
    live_queue.make_due(
        *[job.id for state in (JobState.SCHEDULED, JobState.RETRYING) for job in live_queue.jobs(state)]
    )
    live_queue.sweep()
    while jobs := live_queue.claim(100, run_id="another"):
        ran.update(job.id for job in jobs)
        live_queue.exchange(0, [Settlement(job.id, job.token, Outcome.COMPLETE) for job in jobs], run_id="another")
        live_queue.sweep()
    return ran


@pytest.mark.parametrize("jobs", [210, pytest.param(5000, marks=pytest.mark.soak)])
async def test_after_flushall_every_unfinished_job_runs_once_and_no_ended_one_again(
    journal_dsn: str, store: Store, live_queue: LiveQueue, jobs: int
) -> None:
    unfinished, ended = fill(live_queue, jobs)
    await copy_all(store, journal_dsn)
    live_queue.raw.flushdb()

    result = await reconcile(store, journal_dsn)

    assert result.restored == len(unfinished) + jobs // 7
    assert run_all(live_queue) == Counter(unfinished)
    states = Counter(job.state for state in JobState for job in live_queue.jobs(state) if job.id in ended)
    assert states == {JobState.DEAD: jobs // 7}


@pytest.mark.parametrize("page", [2, "x" * 100_000], ids=["small", "large"])
async def test_a_job_comes_back_with_the_payload_and_the_priority_that_its_retry_gave_it(
    journal_dsn: str, store: Store, live_queue: LiveQueue, page: object
) -> None:
    job_id, revision = live_queue.add(payload=b'{"page":1}'), revision_of(Retry(payload={"page": page}, priority=3))
    claim = live_queue.claim_one()
    await copy_all(store, journal_dsn)
    live_queue.settle(claim, Outcome.FAIL, error_kind="Retry", delay_ms=60_000, revision=revision)
    await copy_all(store, journal_dsn)
    live_queue.raw.flushdb()

    await reconcile(store, journal_dsn)

    job = live_queue.job(job_id)
    assert (job.state, job.payload, job.priority) == (JobState.RETRYING, revision.payload, 3)


@pytest.mark.parametrize("delay_ms", [0, 60_000], ids=["ready", "retrying"])
async def test_a_job_comes_back_with_its_edited_payload(journal_dsn, store, live_queue, delay_ms):
    job_id = live_queue.add(payload=b"1")
    live_queue.settle(live_queue.claim_one(), Outcome.FAIL, error_kind="KeyError", delay_ms=delay_ms)
    live_queue.sweep()
    await copy_all(store, journal_dsn)
    live_queue.run(edit_job(job_id, action_id="op", payload=b"2", old_payload=b"1"))
    await copy_all(store, journal_dsn)
    live_queue.raw.flushdb()

    await reconcile(store, journal_dsn)

    job = live_queue.job(job_id)
    assert (job.state, job.payload, job.failures) == (JobState.READY, b"2", 1)


async def test_attempts_failures_and_content_of_a_restored_job_are_kept(
    journal_dsn: str, store: Store, live_queue: LiveQueue
) -> None:
    job_id = live_queue.add("mail", b"\x00\xff", tags=("a", "b"), priority=7, max_attempts=3, unique_key="invoice")
    live_queue.settle(
        live_queue.claim_one(), Outcome.FAIL, error_kind="Flaky", error_message="no\0good", delay_ms=60_000
    )
    before = live_queue.job(job_id)
    await copy_all(store, journal_dsn)
    live_queue.raw.flushdb()

    await reconcile(store, journal_dsn)

    after = live_queue.job(job_id)
    for name in ("type", "payload", "tags", "priority", "options", "attempts", "failures", "error", "state", "due_at"):
        assert getattr(after, name) == getattr(before, name), name
    assert after.rev > before.rev
    assert live_queue.run(enqueue_job(new_job("mail", unique_key="invoice", queue=live_queue.name))).id == job_id


async def test_a_running_job_starts_again_and_its_old_worker_is_fenced(
    journal_dsn: str, store: Store, live_queue: LiveQueue
) -> None:
    job_id = live_queue.add()
    old = live_queue.claim_one()
    await copy_all(store, journal_dsn)
    live_queue.raw.flushdb()
    await reconcile(store, journal_dsn)

    assert live_queue.settle(old, Outcome.COMPLETE) is ResultCode.FENCED
    new = live_queue.claim_one()

    assert new.id == job_id
    assert live_queue.settle(new, Outcome.COMPLETE) is ResultCode.OK


async def test_several_reconcilers_at_once_restore_each_job_once(
    journal_dsn: str, store: Store, live_queue: LiveQueue
) -> None:
    unfinished, _ = fill(live_queue, 210)
    await copy_all(store, journal_dsn)
    live_queue.raw.flushdb()

    results = await asyncio.gather(*(reconcile(store, journal_dsn) for _ in range(3)))

    assert sum(result.restored for result in results) == len(unfinished) + 210 // 7
    assert run_all(live_queue) == Counter(unfinished)


async def test_jobs_deleted_or_completed_before_the_copy_do_not_come_back(
    journal_dsn: str, store: Store, live_queue: LiveQueue
) -> None:
    """Postgres still has both as unfinished when the reconciler starts."""
    completed, deleted, kept = live_queue.add_many(3)
    await copy_all(store, journal_dsn)
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)
    live_queue.run(delete_job(completed))
    live_queue.run(delete_job(deleted))

    result = await reconcile(store, journal_dsn)

    assert result.restored == 0
    assert run_all(live_queue) == Counter([kept])


async def test_jobs_that_end_while_the_journal_is_off_do_not_come_back(
    journal_dsn: str, store: Store, live_queue: LiveQueue
) -> None:
    ended, kept = live_queue.add_many(2)
    await copy_all(store, journal_dsn)
    await store.run(disable_journal())
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)
    live_queue.run(delete_job(ended))
    await store.run(enable_journal(max_entries=1000, when_full="accept"))

    result = await reconcile(store, journal_dsn)

    assert result.restored == 0
    assert run_all(live_queue) == Counter([kept])


async def test_an_older_copy_of_redis_is_brought_up_to_date(
    journal_dsn: str, store: Store, live_queue: LiveQueue
) -> None:
    revived = live_queue.add()
    live_queue.kill(revived)
    completed, removed, kept = live_queue.add_many(3)
    await copy_all(store, journal_dsn)
    backup = Backup(live_queue.raw)
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)
    live_queue.run(delete_job(removed))
    live_queue.run(retry_job(revived, action_id="1"))
    newest = live_queue.add()
    await copy_all(store, journal_dsn)

    backup.restore()
    await reconcile(store, journal_dsn)

    assert live_queue.state(completed) is JobState.COMPLETED
    assert run_all(live_queue) == Counter([revived, kept, newest])


async def test_jobs_that_were_deleted_after_the_loss_do_not_come_back(
    journal_dsn: str, store: Store, live_queue: LiveQueue
) -> None:
    deleted, kept = live_queue.add_many(2)
    await copy_all(store, journal_dsn)
    backup = Backup(live_queue.raw)
    newest = live_queue.add()
    await copy_all(store, journal_dsn)
    backup.restore()
    live_queue.run(delete_job(deleted))

    result = await reconcile(store, journal_dsn)

    assert result.restored == 1
    assert run_all(live_queue) == Counter([kept, newest])


async def test_an_older_copy_of_postgres_restores_no_ended_jobs(
    journal_dsn: str, store: Store, live_queue: LiveQueue, database: Connection
) -> None:
    ended, kept = live_queue.add_many(2)
    await copy_all(store, journal_dsn)
    await database.execute("CREATE TABLE old_jobs AS TABLE leaseforge.jobs")
    await database.execute("CREATE TABLE old_cursors AS TABLE leaseforge.cursors")
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)
    live_queue.run(delete_job(ended))
    await copy_all(store, journal_dsn)
    later = live_queue.add()
    await copy_all(store, journal_dsn)
    await database.execute("TRUNCATE leaseforge.jobs, leaseforge.cursors")
    await database.execute("INSERT INTO leaseforge.jobs TABLE old_jobs")
    await database.execute("INSERT INTO leaseforge.cursors TABLE old_cursors")

    result = await reconcile(store, journal_dsn)

    assert result.restored == 0
    assert run_all(live_queue) == Counter([kept, later])


@pytest.mark.parametrize("rounds", [30, pytest.param(1000, marks=pytest.mark.soak)])
async def test_no_job_comes_back_that_ends_or_is_deleted_during_a_reconcile(
    journal_dsn: str, store: Store, live_queue: LiveQueue, rounds: int
) -> None:
    def work() -> None:
        """Redis forgets each job at once, so that only Postgres could bring it back."""
        for _ in range(rounds):
            jobs = live_queue.add_many(6)
            claimed = live_queue.claim(3)
            live_queue.exchange(0, [Settlement(job.id, job.token, Outcome.COMPLETE) for job in claimed])
            for job_id in jobs:
                live_queue.run(delete_job(job_id))

    async def reconcile_until_done() -> int:
        restored = 0
        while not working.done():
            restored += (await reconcile(store, journal_dsn)).restored
        return restored

    working = asyncio.create_task(asyncio.to_thread(work))
    restored = sum(await asyncio.gather(reconcile_until_done(), reconcile_until_done()))
    await working
    restored += (await reconcile(store, journal_dsn)).restored

    assert restored == 0
    assert run_all(live_queue) == Counter()


async def test_a_job_whose_deletion_was_undone_survives_the_loss_of_redis(
    journal_dsn: str, store: Store, live_queue: LiveQueue
) -> None:
    restored, deleted = live_queue.add_many(2)
    payload = live_queue.job(restored).payload
    for job_id in (restored, deleted):
        live_queue.run(delete_job(job_id))
    await copy_all(store, journal_dsn)
    live_queue.run(restore_job(restored, action_id="undo"))
    await copy_all(store, journal_dsn)
    live_queue.raw.flushdb()

    await reconcile(store, journal_dsn)

    assert live_queue.ready() == [restored]
    assert live_queue.job(restored).payload == payload


async def test_ordered_keys_keep_their_order_while_a_worker_runs_during_the_restore(
    journal_dsn, store, redis_url, live_queue, processes, tmp_path, chance, monkeypatch
):
    for module in ("tables", "reconcile"):
        monkeypatch.setattr(f"leaseforge.features.journal.{module}.PAGE", 70)
    monkeypatch.setattr("leaseforge.features.journal.reconcile.MAX_RESTORED", 7)
    crew = Crew(processes, redis_url, Ledger(tmp_path))
    run = OrderedRun(store, crew, chance)
    await run.start(kills=1)
    await copy_all(store, journal_dsn, queue="default")
    live_queue.raw.flushdb()
    crew.worker()

    assert (await reconcile(store, journal_dsn)).restored

    await run.check()


async def test_a_job_comes_back_with_its_cost(journal_dsn, store, live_queue):
    job_id = live_queue.add(cost=500)
    await copy_all(store, journal_dsn)
    live_queue.raw.flushdb()

    await reconcile(store, journal_dsn)

    assert live_queue.job(job_id).cost == 500
    assert live_queue.raw.hexists(live_queue.key("meta"), "costs")
