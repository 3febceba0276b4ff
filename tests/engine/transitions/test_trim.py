"""trim: completed | cancelled | dead -> gone."""

import pytest

from leaseforge import limits
from leaseforge.errors import JobNotFound
from leaseforge.queries.queues import get_queue
from leaseforge.transitions.operator import DeleteOptions, delete_job, requeue_job, restore_job
from leaseforge.transitions.worker import Outcome, Settlement
from tests.support.live_queue import LiveQueue, trim_call

DAY_MS = 86_400_000


def ended(line: LiveQueue, count: int, outcome: Outcome = Outcome.COMPLETE) -> list[str]:
    """Jobs that ended just now, in the order in which they did, with a result and a history."""
    line.add_many(count)
    claimed = line.claim(count)
    line.exchange(0, [Settlement(job.id, job.token, outcome, result=b"ok", permanent="told_so") for job in claimed])
    ids = [job.id for job in claimed]
    state = {Outcome.COMPLETE: "completed", Outcome.CANCELLED: "cancelled", Outcome.FAIL: "dead"}[outcome]
    now = line.now_ms()
    for place, job_id in enumerate(ids):
        line.raw.zadd(line.key(state), {job_id: now - count + place})
    return ids


def test_what_is_older_than_its_age_goes_without_a_trace(line: LiveQueue) -> None:
    old, young = ended(line, 2)
    line.age("completed", [old], limits.KEEP_ENDED_MS + 1000)

    ticked = line.sweep()

    assert (ticked.trimmed, ticked.full) == (1, False)
    with pytest.raises(JobNotFound):
        line.job(old)
    assert line.raw.keys(line.record_key(old, "*")) == []
    assert line.snapshot().job_ids("completed") == [young]
    assert line.count("trimmed") == 1


@pytest.mark.parametrize(
    ("outcome", "state", "age_ms"),
    [
        (Outcome.COMPLETE, "completed", limits.KEEP_ENDED_MS),
        (Outcome.CANCELLED, "cancelled", limits.KEEP_ENDED_MS),
        (Outcome.FAIL, "dead", limits.KEEP_DEAD_MS),
    ],
)
def test_each_state_has_its_own_age(line: LiveQueue, outcome: Outcome, state: str, age_ms: int) -> None:
    [job_id] = ended(line, 1, outcome)

    line.age(state, [job_id], age_ms - 60_000)
    assert line.sweep().trimmed == 0
    line.age(state, [job_id], age_ms + 1000)
    assert line.sweep().trimmed == 1


def test_a_sweep_trims_a_bounded_number_the_oldest_first(line: LiveQueue) -> None:
    ids = ended(line, 5)
    for place, job_id in enumerate(ids):
        line.age("completed", [job_id], 2 * DAY_MS - place)

    ticked = line.sweep(trim_limit=3)

    assert (ticked.trimmed, ticked.full) == (3, True)
    assert line.snapshot().job_ids("completed") == ids[3:]


def test_the_bound_holds_over_all_states_together(line: LiveQueue) -> None:
    completed, cancelled = ended(line, 2), ended(line, 2, Outcome.CANCELLED)
    line.age("completed", completed, 2 * DAY_MS)
    line.age("cancelled", cancelled, 2 * DAY_MS)

    assert line.sweep(trim_limit=3).trimmed == 3
    assert line.sweep(trim_limit=3).trimmed == 1


def test_what_is_beyond_the_count_goes_oldest_first(line: LiveQueue) -> None:
    ids = ended(line, 5)
    for place, job_id in enumerate(ids):
        line.age("completed", [job_id], 120_000 - place)

    removed, full = line.run(trim_call(line.name, keep=3))

    assert (removed, full) == (2, False)
    assert line.snapshot().job_ids("completed") == ids[2:]


def test_only_jobs_of_the_last_ten_seconds_are_kept_beyond_the_count(line: LiveQueue) -> None:
    ids = ended(line, 5)
    line.age("completed", ids[:1], 9_000)
    line.age("completed", ids[1:], 3_000)

    removed, _ = line.run(trim_call(line.name, keep=0))

    assert removed == 1
    assert sorted(line.snapshot().job_ids("completed")) == sorted(ids[1:])


def test_what_is_too_old_goes_in_the_same_sweep_as_what_is_too_many(line: LiveQueue) -> None:
    ids = ended(line, 6)
    line.age("completed", ids[:4], 2 * DAY_MS)
    line.age("completed", ids[4:], 120_000)

    removed, _ = line.run(trim_call(line.name, keep=5))

    assert removed == 4
    assert sorted(line.snapshot().job_ids("completed")) == sorted(ids[4:])


def test_dead_jobs_are_counted_apart(line: LiveQueue) -> None:
    completed, dead = ended(line, 2), ended(line, 2, Outcome.FAIL)
    line.age("completed", completed, 120_000)
    line.age("dead", dead, 120_000)

    assert line.run(trim_call(line.name, dead_keep=1))[0] == 1

    info = line.run(get_queue(line.name))
    assert (info.counts["completed"], info.counts["dead"]) == (2, 1)  # type: ignore[index]  # StrEnum keys are strings


def complete_with_kept_result(line: LiveQueue) -> str:
    """Completes a job with `keep_result` and makes it old enough for the next sweep."""
    job_id = line.add()
    line.settle(line.claim_one(), Outcome.COMPLETE, result=b"42", keep_result_ms=DAY_MS)
    line.age("completed", [job_id], limits.KEEP_ENDED_MS + 1000)
    return job_id


def expiry_times(line: LiveQueue, job_id: str) -> set[int]:
    return {line.raw.pexpiretime(key) for key in line.raw.keys(line.record_key(job_id, "*"))}


def test_kept_result_is_readable_after_the_trim_until_it_expires(line: LiveQueue) -> None:
    job_id = complete_with_kept_result(line)

    assert line.sweep().trimmed == 1

    assert line.snapshot().job_ids("completed") == []
    assert line.job(job_id).result == b"42"
    assert expiry_times(line, job_id) == {int(line.field(job_id, "finished_at") or 0) + DAY_MS}


def test_trim_deletes_a_job_whose_keep_result_has_passed(line: LiveQueue) -> None:
    job_id = complete_with_kept_result(line)
    line.raw.hset(line.record_key(job_id), "keep_until", line.now_ms() - 1)

    line.sweep()

    assert line.raw.keys(line.record_key(job_id, "*")) == []


def test_a_kept_result_does_not_expire_while_deleted_and_is_restored(line: LiveQueue) -> None:
    job_id = complete_with_kept_result(line)
    line.sweep()
    line.foreign = 1  # counted as trimmed twice
    result = line.job(job_id).result

    line.run(delete_job(job_id))
    assert line.raw.pttl(line.record_key(job_id, ":out")) == -1
    line.run(restore_job(job_id, action_id="undo"))
    line.age("completed", [job_id], 2 * 86_400_000)
    line.sweep()

    assert line.job(job_id).result == result
    assert line.raw.pttl(line.record_key(job_id, ":out")) > 0


def test_erasing_a_trimmed_job_deletes_its_kept_result(line: LiveQueue) -> None:
    job_id = complete_with_kept_result(line)
    line.sweep()
    line.foreign = 1  # counted as trimmed and as deleted

    line.run(delete_job(job_id, options=DeleteOptions(erase=True)))

    assert line.raw.keys(line.record_key(job_id, "*")) == []


def test_trimmed_job_no_longer_expires_once_it_is_requeued(line: LiveQueue) -> None:
    job_id = complete_with_kept_result(line)
    line.sweep()
    line.foreign = 1  # counted as trimmed, and in the queue again

    line.run(requeue_job(job_id, action_id="again"))

    assert (expiry_times(line, job_id), line.field(job_id, "keep_until")) == ({-1}, None)
    assert line.claim_one().id == job_id
