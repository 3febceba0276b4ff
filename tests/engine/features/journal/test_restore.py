"""Jobs that Redis has lost come back from their copies, and nothing else changes."""

import pytest

from leaseforge.core.transitions.actions.jobs import DeleteOptions, cancel_job, delete_job
from leaseforge.core.transitions.enqueue.calls import register_queue
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.journal.changes import JobRecord, read_changes, read_records, restore_jobs
from tests.support.live_queue import LiveQueue


def copy(live_queue: LiveQueue, *job_ids: str) -> list[JobRecord]:
    return [record for record in live_queue.run(read_records(live_queue.name, job_ids)) if record is not None]


def restore(live_queue: LiveQueue, copies: list[JobRecord]) -> list[str]:
    return live_queue.run(restore_jobs(live_queue.name, copies, [int(record.fields["rev"]) for record in copies]))


def lose_everything(live_queue: LiveQueue, *, restored: int) -> None:
    """Empties the server. `restored` jobs will be there that nobody has enqueued since."""
    live_queue.raw.flushdb()
    live_queue.run(register_queue(live_queue.name, after_first_job=True))
    live_queue.foreign = restored


def test_unfinished_jobs_come_back_with_their_state_and_ended_ones_do_not(live_queue: LiveQueue) -> None:
    done = live_queue.add()
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)
    failed = live_queue.add(payload=b"[5]")
    live_queue.settle(live_queue.claim_one(), Outcome.FAIL, error_kind="Broken", delay_ms=60_000)
    running = live_queue.add()
    old = live_queue.claim_one()
    first, second, later = live_queue.add(), live_queue.add(priority=3), live_queue.add(delay_ms=60_000)
    ids = (second, first, later, running, failed, done)
    copies = copy(live_queue, *ids)
    due = {job_id: live_queue.job(job_id).due_at for job_id in (failed, later)}
    lose_everything(live_queue, restored=5)

    assert restore(live_queue, copies) == ["restored"] * 5 + ["ended"]

    assert live_queue.ready() == [second, running, first]
    assert {job_id: live_queue.job(job_id).due_at for job_id in (failed, later)} == due
    job = live_queue.job(failed)
    assert (job.state, job.attempts, job.failures, job.payload) == ("retrying", 1, 1, b"[5]")
    assert live_queue.settle(old, Outcome.COMPLETE) == "fenced"
    assert restore(live_queue, copies) == ["exists"] * 5 + ["ended"]
    assert live_queue.take_wake_token()


def test_a_new_job_goes_behind_restored_ones(live_queue: LiveQueue) -> None:
    live_queue.add_many(3)
    lost = live_queue.add()
    copies = copy(live_queue, lost)
    lose_everything(live_queue, restored=1)

    restore(live_queue, copies)

    new = live_queue.add()
    assert live_queue.ready() == [lost, new]


def test_a_job_whose_cancellation_was_under_way_is_cancelled(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    live_queue.claim_one()
    live_queue.run(cancel_job(job_id, action_id="op"))
    copies = copy(live_queue, job_id)
    lose_everything(live_queue, restored=1)

    restore(live_queue, copies)

    assert live_queue.state(job_id) == "cancelled"


def test_a_held_job_does_not_wait_for_a_slot_that_was_lost(live_queue: LiveQueue) -> None:
    _, *held = live_queue.add_many(3, key="acme", key_limit=1)
    live_queue.claim(3)
    copies = copy(live_queue, *held)
    lose_everything(live_queue, restored=2)

    restore(live_queue, copies)

    assert [job.id for job in live_queue.claim(3)] == held[:1]


def test_a_unique_key_is_taken_again_unless_a_new_job_has_it(live_queue: LiveQueue) -> None:
    keeper, loser = live_queue.add(unique_key="one"), live_queue.add(unique_key="two")
    copies = copy(live_queue, keeper, loser)
    lose_everything(live_queue, restored=2)
    new = live_queue.add(unique_key="two")

    restore(live_queue, copies)

    assert live_queue.add(unique_key="one") == keeper
    assert live_queue.add(unique_key="two") == new
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)


@pytest.mark.parametrize("outcome", [Outcome.COMPLETE, Outcome.CANCELLED, Outcome.FAIL])
def test_an_old_copy_of_an_ended_job_in_redis_gets_its_end(live_queue: LiveQueue, outcome: Outcome) -> None:
    job_id = live_queue.add(unique_key="one")
    keys = {key: live_queue.raw.dump(key) for key in live_queue.raw.keys("*")}
    live_queue.settle(live_queue.claim_one(), outcome, error_kind="Broken", permanent="told_so", result=b"out")
    ended = live_queue.job(job_id)
    copies = copy(live_queue, job_id)
    live_queue.raw.flushdb()
    for key, value in keys.items():
        live_queue.raw.restore(key, 0, value)

    assert restore(live_queue, copies) == ["restored"]

    job = live_queue.job(job_id)
    assert (job.state, job.result, job.finished_at, job.group) == (
        ended.state,
        ended.result,
        ended.finished_at,
        ended.group,
    )
    assert live_queue.ready() == []
    assert live_queue.add(unique_key="one") != job_id


def test_a_job_that_runs_again_keeps_its_lease(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    [record] = copy(live_queue, job_id)
    claimed = live_queue.claim_one()

    assert live_queue.run(restore_jobs(live_queue.name, [record], [9])) == ["exists"]

    assert live_queue.job(job_id).rev == 10
    assert live_queue.settle(claimed, Outcome.COMPLETE) == "ok"


def test_a_restored_job_is_copied_again(journal: LiveQueue) -> None:
    job_id = journal.add()
    copies = copy(journal, job_id)
    journal.run(delete_job(job_id, options=DeleteOptions(erase=True)))
    cursor = journal.run(read_changes(journal.name, "")).cursor
    journal.foreign = 1

    restore(journal, copies)

    assert journal.run(read_changes(journal.name, cursor)).ids == (job_id,)


def test_job_restored_over_a_kept_result_does_not_expire(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    copies = copy(live_queue, job_id)
    live_queue.settle(live_queue.claim_one(), Outcome.RELEASE)
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE, keep_result_ms=600_000)
    live_queue.age("completed", [job_id], 2 * 86_400_000)
    live_queue.foreign = live_queue.sweep().trimmed

    assert live_queue.run(restore_jobs(live_queue.name, copies, [100])) == ["restored"]

    assert {live_queue.raw.pttl(key) for key in live_queue.raw.keys(live_queue.record_key(job_id, "*"))} == {-1}


@pytest.mark.parametrize("payload", [b"", b"\xff" * 64, b"\xff" * 65])
def test_a_payload_is_copied_apart_from_the_record_and_restored(live_queue: LiveQueue, payload: bytes) -> None:
    [record] = copy(live_queue, live_queue.add(payload=payload))
    lose_everything(live_queue, restored=1)

    restore(live_queue, [record])

    assert "payload" not in record.fields
    assert live_queue.claim_one().payload == record.payload == payload


def test_a_restored_job_keeps_its_time_to_expire_and_its_last_debounced_payload(live_queue: LiveQueue) -> None:
    options = {"unique_key": "u", "debounce_ms": 60_000, "expires_ms": 60_000}
    live_queue.add(payload=b"1", **options)
    before = live_queue.job(live_queue.add(payload=b"2", **options))
    copies = copy(live_queue, before.id)
    lose_everything(live_queue, restored=1)

    restore(live_queue, copies)

    after = live_queue.job(before.id)
    assert (after.payload, after.expires_at) == (b"2", before.expires_at)
    assert live_queue.add(**options) == before.id
