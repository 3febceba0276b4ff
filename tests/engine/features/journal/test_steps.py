"""The journal copies and restores steps, and its tables fit the release before them."""

import random

import pytest

from leaseforge.core.queries.steps import list_approvals
from leaseforge.core.transitions.actions.jobs import cancel_job, delete_job, retry_job
from leaseforge.core.transitions.outbox.follow_ups import advance_children_call, forward_follow_ups
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.core.transitions.steps.calls import signal_job
from leaseforge.features.journal.postgres import Connection
from leaseforge.features.journal.reconcile import reconcile
from leaseforge.model.steps import StepError, StepKind
from leaseforge.store.async_store import Store
from tests.engine.features.journal.copies import Backup, copy_all
from tests.support.live_queue import LiveQueue
from tests.support.steps import child_of, finish_part, load, save, stage, start, start_children, steps_of, suspend


async def test_restored_jobs_have_their_steps_waits_signals_and_children(
    journal_dsn: str, store: Store, live_queue: LiveQueue
) -> None:
    running, approval, signalled, parent = (start(live_queue) for _ in range(4))
    save(live_queue, running, "charge", '"é\\u0000"'.encode())
    save(live_queue, running, "ship", StepError("Broken", "why"))
    live_queue.run(signal_job(running.id, "early", b"1"))
    suspend(live_queue, approval, StepKind.APPROVAL, question="Ship?")
    start_children(live_queue, parent, [live_queue.name] * 2)
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE, result=b"1")
    suspend(live_queue, signalled, StepKind.SIGNAL)
    await copy_all(store, journal_dsn)
    live_queue.run(signal_job(signalled.id, "wait", b"7"))
    await copy_all(store, journal_dsn)
    ids = [job.id for job in (running, approval, signalled, parent)]
    before = [steps_of(live_queue, job_id) for job_id in ids]
    live_queue.raw.flushdb()

    await reconcile(store, journal_dsn)

    assert [steps_of(live_queue, job_id) for job_id in ids] == before
    assert [one.job_id for one in live_queue.run(list_approvals()).items] == [approval.id]
    claimed = {job.id: job for job in live_queue.claim(9)}
    assert claimed.pop(signalled.id).attempt == 2
    [child] = (job for job in claimed.values() if job.is_child)
    live_queue.settle(child, Outcome.COMPLETE, result=b"2")
    suspend(live_queue, claimed[running.id], StepKind.SIGNAL, "early")
    assert {job.id for job in live_queue.claim(9)} == {parent.id, running.id}
    assert [child.result for child in steps_of(live_queue, parent.id)["map"].children] == [b"1", b"2"]


async def test_large_map_that_is_restored_between_two_pages_repeats_no_completed_child(journal_dsn, store, live_queue):
    parent, document = start(live_queue), b"1" * 2**23
    save(live_queue, parent, "load", document)
    live_queue.settle(parent, Outcome.SUSPEND, wait=stage(live_queue, parent, live_queue, 101))
    await copy_all(store, journal_dsn)
    live_queue.run(advance_children_call(live_queue.name))
    await copy_all(store, journal_dsn)
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE, result=b"1")
    await copy_all(store, journal_dsn)
    live_queue.raw.flushdb()

    await reconcile(store, journal_dsn)
    live_queue.run(forward_follow_ups(live_queue.name))

    for child in live_queue.claim(200):
        live_queue.settle(child, Outcome.COMPLETE, result=b"2")
    loaded, mapped = load(live_queue, live_queue.claim_one()).steps.values()
    assert (loaded.value, [child.result for child in mapped.children]) == (document, [b"1", *[b"2"] * 100])


async def test_a_parent_gets_the_outcomes_of_children_that_were_copied_after_it(
    journal_dsn: str, store: Store, live_queue: LiveQueue
) -> None:
    with LiveQueue(live_queue.url, "there") as there:
        parent = start(live_queue)
        _, dead, cancelled, retried, _ = start_children(live_queue, parent, [there.name] * 5)
        live_queue.run(forward_follow_ups(live_queue.name, limit=9))
        await copy_all(store, journal_dsn)
        there.settle(there.claim_one(), Outcome.COMPLETE, result=b"1")
        there.kill(dead, error_message="why")
        there.run(cancel_job(cancelled, action_id="cancel"))
        there.kill(retried)
        there.run(retry_job(retried, action_id="retry"))
        await copy_all(store, journal_dsn, there.name)
    live_queue.raw.flushdb()

    await reconcile(store, journal_dsn)

    children = steps_of(live_queue, parent.id)["map"].children
    assert [child.state for child in children] == ["completed", "dead", "cancelled", "open", "open"]
    assert (children[0].result, children[1].error) == (b"1", StepError("Broken", "why"))


async def test_a_restored_parent_learns_that_its_child_has_expired(journal_dsn, store, live_queue):
    with LiveQueue(live_queue.url, "there") as there:
        parent = start(live_queue)
        [child] = start_children(live_queue, parent, [there.name])
        live_queue.run(forward_follow_ups(live_queue.name, limit=9))
        await copy_all(store, journal_dsn)
        there.raw.hset(there.record_key(child), "expires_at", 1)
        assert not there.claim(1)
        await copy_all(store, journal_dsn, there.name)
    live_queue.raw.flushdb()

    await reconcile(store, journal_dsn)

    [outcome] = steps_of(live_queue, parent.id)["map"].children
    assert (outcome.state, outcome.error) == ("cancelled", StepError("expired", "the child job has expired"))


async def test_a_worker_that_runs_a_job_from_an_old_backup_is_fenced_before_it_repeats_steps(
    journal_dsn: str, store: Store, live_queue: LiveQueue
) -> None:
    job = start(live_queue)
    await copy_all(store, journal_dsn)
    backup = Backup(live_queue.raw)
    save(live_queue, job, "charge")
    await copy_all(store, journal_dsn)
    backup.restore()

    await reconcile(store, journal_dsn)

    assert save(live_queue, job, "charge", b"2") == "fenced"
    assert [step.value for step in load(live_queue, live_queue.claim_one()).steps.values()] == [b"1"]


async def test_deleting_a_job_erases_its_steps(
    journal_dsn: str, store: Store, live_queue: LiveQueue, database: Connection
) -> None:
    job = start(live_queue)
    suspend(live_queue, job, StepKind.SLEEP)
    await copy_all(store, journal_dsn)
    assert await database.fetchval("SELECT steps IS NOT NULL FROM leaseforge.jobs")

    live_queue.run(delete_job(job.id))
    await copy_all(store, journal_dsn)

    assert await database.fetchval("SELECT steps IS NULL FROM leaseforge.jobs")


async def test_earlier_releases_still_see_the_version_that_they_know(database: Connection) -> None:
    assert await database.fetchval("SELECT max(version) FROM leaseforge.migrations") == 1


@pytest.mark.parametrize("has_backup", [False, True], ids=["empty Redis", "older backup"])
@pytest.mark.parametrize("payload", [b"2", b"2" * 100_000], ids=["small", "large"])
async def test_restored_job_goes_on_with_its_newest_page(journal_dsn, store, live_queue, payload, has_backup):
    job = start(live_queue, payload=b"1")
    save(live_queue, job, "fetch")
    await copy_all(store, journal_dsn)
    backup = Backup(live_queue.raw)
    follow_up = child_of(job, live_queue.name)
    finish_part(live_queue, job, payload, follow_ups=(follow_up,))
    await copy_all(store, journal_dsn)
    live_queue.raw.flushdb()
    if has_backup:
        backup.restore()

    await reconcile(store, journal_dsn)

    claimed = {each.id: each for each in live_queue.claim(9)}
    assert claimed.keys() == {job.id, follow_up.id}
    assert (claimed[job.id].payload, load(live_queue, claimed[job.id]).steps) == (payload, {})


async def test_a_change_does_not_write_an_equal_payload_or_equal_steps_again(
    journal_dsn: str, store: Store, live_queue: LiveQueue, database: Connection
) -> None:
    async def read_large_values() -> set[int]:
        table = await database.fetchval("SELECT reltoastrelid::regclass FROM pg_class WHERE relname = 'jobs'")
        return {row["chunk_id"] for row in await database.fetch(f"SELECT chunk_id FROM {table}")}

    large = f'"{random.Random(1).randbytes(20_000).hex()}"'.encode()
    live_queue.add(payload=large)
    job = live_queue.claim_one()
    save(live_queue, job, "first", large)
    await copy_all(store, journal_dsn)
    stored = await read_large_values()

    live_queue.settle(job, Outcome.RELEASE)
    await copy_all(store, journal_dsn)

    assert await database.fetchval("SELECT state FROM leaseforge.jobs") == "ready"
    assert len(stored) == 2
    assert await read_large_values() == stored
