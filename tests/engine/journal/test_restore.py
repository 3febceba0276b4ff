"""Jobs that Redis has lost come back from their copies, and nothing else changes."""

import pytest

from leaseforge.journal.changes import JobRecord, read_changes, read_records, restore_jobs
from leaseforge.transitions.enqueue import register_queue
from leaseforge.transitions.operator import DeleteOptions, cancel_job, delete_job
from leaseforge.transitions.worker import Outcome
from tests.support.live_queue import LiveQueue


def copy(line: LiveQueue, *job_ids: str) -> list[JobRecord]:
    return [record for record in line.run(read_records(line.name, job_ids)) if record is not None]


def restore(line: LiveQueue, copies: list[JobRecord]) -> list[str]:
    return line.run(restore_jobs(line.name, copies, [int(record.fields["rev"]) for record in copies]))


def lose_everything(line: LiveQueue, *, restored: int) -> None:
    """Empties the server. `restored` jobs will be there that nobody has enqueued since."""
    line.raw.flushdb()
    line.run(register_queue(line.name, anew=True))
    line.foreign = restored


def test_unfinished_jobs_come_back_with_their_state_and_ended_ones_do_not(line: LiveQueue) -> None:
    done = line.add()
    line.settle(line.claim_one(), Outcome.COMPLETE)
    failed = line.add(payload=b"[5]")
    line.settle(line.claim_one(), Outcome.FAIL, error_kind="Broken", delay_ms=60_000)
    running = line.add()
    old = line.claim_one()
    first, second, later = line.add(), line.add(priority=3), line.add(delay_ms=60_000)
    ids = (second, first, later, running, failed, done)
    copies = copy(line, *ids)
    due = {job_id: line.job(job_id).due_at for job_id in (failed, later)}
    lose_everything(line, restored=5)

    assert restore(line, copies) == ["restored"] * 5 + ["ended"]

    assert line.ready() == [second, running, first]
    assert {job_id: line.job(job_id).due_at for job_id in (failed, later)} == due
    job = line.job(failed)
    assert (job.state, job.attempts, job.failures, job.payload) == ("retrying", 1, 1, b"[5]")
    assert line.settle(old, Outcome.COMPLETE) == "fenced"
    assert restore(line, copies) == ["exists"] * 5 + ["ended"]
    assert line.take_wake_token()


def test_a_new_job_goes_behind_restored_ones(line: LiveQueue) -> None:
    line.add_many(3)
    lost = line.add()
    copies = copy(line, lost)
    lose_everything(line, restored=1)

    restore(line, copies)

    new = line.add()
    assert line.ready() == [lost, new]


def test_a_job_whose_cancellation_was_under_way_is_cancelled(line: LiveQueue) -> None:
    job_id = line.add()
    line.claim_one()
    line.run(cancel_job(job_id, action_id="op"))
    copies = copy(line, job_id)
    lose_everything(line, restored=1)

    restore(line, copies)

    assert line.state(job_id) == "cancelled"


def test_a_held_job_does_not_wait_for_a_slot_that_was_lost(line: LiveQueue) -> None:
    _, *held = line.add_many(3, key="acme", key_limit=1)
    line.claim(3)
    copies = copy(line, *held)
    lose_everything(line, restored=2)

    restore(line, copies)

    assert [job.id for job in line.claim(3)] == held[:1]


def test_a_unique_key_is_taken_again_unless_a_new_job_has_it(line: LiveQueue) -> None:
    keeper, loser = line.add(unique_key="one"), line.add(unique_key="two")
    copies = copy(line, keeper, loser)
    lose_everything(line, restored=2)
    new = line.add(unique_key="two")

    restore(line, copies)

    assert line.add(unique_key="one") == keeper
    assert line.add(unique_key="two") == new
    line.settle(line.claim_one(), Outcome.COMPLETE)


@pytest.mark.parametrize("outcome", [Outcome.COMPLETE, Outcome.CANCELLED, Outcome.FAIL])
def test_an_old_copy_of_an_ended_job_in_redis_gets_its_end(line: LiveQueue, outcome: Outcome) -> None:
    job_id = line.add(unique_key="one")
    keys = {key: line.raw.dump(key) for key in line.raw.keys("*")}
    line.settle(line.claim_one(), outcome, error_kind="Broken", permanent="told_so", result=b"out")
    ended = line.job(job_id)
    copies = copy(line, job_id)
    line.raw.flushdb()
    for key, value in keys.items():
        line.raw.restore(key, 0, value)

    assert restore(line, copies) == ["restored"]

    job = line.job(job_id)
    assert (job.state, job.result, job.finished_at, job.group) == (
        ended.state,
        ended.result,
        ended.finished_at,
        ended.group,
    )
    assert line.ready() == []
    assert line.add(unique_key="one") != job_id


def test_a_job_that_runs_again_keeps_its_lease(line: LiveQueue) -> None:
    job_id = line.add()
    [record] = copy(line, job_id)
    claimed = line.claim_one()

    assert line.run(restore_jobs(line.name, [record], [9])) == ["exists"]

    assert line.job(job_id).rev == 10
    assert line.settle(claimed, Outcome.COMPLETE) == "ok"


def test_a_restored_job_is_copied_again(journal: LiveQueue) -> None:
    job_id = journal.add()
    copies = copy(journal, job_id)
    journal.run(delete_job(job_id, options=DeleteOptions(erase=True)))
    cursor = journal.run(read_changes(journal.name, "")).cursor
    journal.foreign = 1

    restore(journal, copies)

    assert journal.run(read_changes(journal.name, cursor)).ids == (job_id,)


def test_job_restored_over_a_kept_result_does_not_expire(line: LiveQueue) -> None:
    job_id = line.add()
    copies = copy(line, job_id)
    line.settle(line.claim_one(), Outcome.RELEASE)
    line.settle(line.claim_one(), Outcome.COMPLETE, keep_result_ms=600_000)
    line.age("completed", [job_id], 2 * 86_400_000)
    line.foreign = line.sweep().trimmed

    assert line.run(restore_jobs(line.name, copies, [100])) == ["restored"]

    assert {line.raw.pttl(key) for key in line.raw.keys(line.record_key(job_id, "*"))} == {-1}


@pytest.mark.parametrize("payload", [b"", b"\xff" * 64, b"\xff" * 65])
def test_a_payload_is_copied_apart_from_the_record_and_restored(line: LiveQueue, payload: bytes) -> None:
    [record] = copy(line, line.add(payload=payload))
    lose_everything(line, restored=1)

    restore(line, [record])

    assert "payload" not in record.fields
    assert line.claim_one().payload == record.payload == payload
