"""trim: completed | cancelled | dead -> gone."""

import pytest

from leaseforge.core.queries.queues import get_queue
from leaseforge.core.transitions.actions.jobs import DeleteOptions, delete_job, requeue_job, restore_job
from leaseforge.core.transitions.actions.queues import configure_queue
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.model import limits
from leaseforge.model.errors import JobNotFound
from tests.support.live_queue import LiveQueue, trim_call

DAY_MS = 86_400_000


def ended(live_queue: LiveQueue, count: int, outcome: Outcome = Outcome.COMPLETE, result: bytes = b"ok") -> list[str]:
    """Jobs that ended just now, in the order in which they did, with a result and a history."""
    live_queue.add_many(count)
    claimed = live_queue.claim(count)
    live_queue.exchange(
        0, [Settlement(job.id, job.token, outcome, result=result, permanent="told_so") for job in claimed]
    )
    ids = [job.id for job in claimed]
    state = {Outcome.COMPLETE: "completed", Outcome.CANCELLED: "cancelled", Outcome.FAIL: "dead"}[outcome]
    now = live_queue.now_ms()
    for place, job_id in enumerate(ids):
        live_queue.raw.zadd(live_queue.key(state), {job_id: now - count + place})
    return ids


def test_a_job_past_its_retention_is_removed_completely(live_queue: LiveQueue) -> None:
    old, young = ended(live_queue, 2)
    live_queue.age("completed", [old], limits.KEEP_ENDED_MS + 1000)

    ticked = live_queue.sweep()

    assert (ticked.trimmed, ticked.full) == (1, False)
    with pytest.raises(JobNotFound):
        live_queue.job(old)
    assert live_queue.raw.keys(live_queue.record_key(old, "*")) == []
    assert live_queue.snapshot().job_ids("completed") == [young]
    assert live_queue.count("trimmed") == 1


@pytest.mark.parametrize(
    ("outcome", "state", "age_ms"),
    [
        (Outcome.COMPLETE, "completed", limits.KEEP_ENDED_MS),
        (Outcome.CANCELLED, "cancelled", limits.KEEP_ENDED_MS),
    ],
)
def test_each_state_has_its_own_age(live_queue: LiveQueue, outcome: Outcome, state: str, age_ms: int) -> None:
    [job_id] = ended(live_queue, 1, outcome)

    live_queue.age(state, [job_id], age_ms - 60_000)
    assert live_queue.sweep().trimmed == 0
    live_queue.age(state, [job_id], age_ms + 1000)
    assert live_queue.sweep().trimmed == 1


def test_a_dead_job_stays_until_its_queue_gets_a_limit(live_queue):
    [job_id] = ended(live_queue, 1, Outcome.FAIL)
    live_queue.age("dead", [job_id], 3000 * DAY_MS)

    assert live_queue.sweep().trimmed == 0
    live_queue.run(configure_queue(live_queue.name, {"dead_keep_ms": 90 * DAY_MS}))
    assert live_queue.sweep().trimmed == 1


def test_a_sweep_trims_a_bounded_number_the_oldest_first(live_queue: LiveQueue) -> None:
    ids = ended(live_queue, 5)
    for place, job_id in enumerate(ids):
        live_queue.age("completed", [job_id], 2 * DAY_MS - place)

    ticked = live_queue.sweep(trim_limit=3)

    assert (ticked.trimmed, ticked.full) == (3, True)
    assert live_queue.snapshot().job_ids("completed") == ids[3:]


def test_the_bound_holds_over_all_states_together(live_queue: LiveQueue) -> None:
    completed, cancelled = ended(live_queue, 2), ended(live_queue, 2, Outcome.CANCELLED)
    live_queue.age("completed", completed, 2 * DAY_MS)
    live_queue.age("cancelled", cancelled, 2 * DAY_MS)

    assert live_queue.sweep(trim_limit=3).trimmed == 3
    assert live_queue.sweep(trim_limit=3).trimmed == 1


def test_jobs_beyond_the_count_are_removed_oldest_first(live_queue: LiveQueue) -> None:
    ids = ended(live_queue, 5, result=b"")
    for place, job_id in enumerate(ids):
        live_queue.age("completed", [job_id], 120_000 - place)

    removed, full = live_queue.run(trim_call(live_queue.name, keep=3))

    assert (removed, full) == (2, False)
    assert live_queue.snapshot().job_ids("completed") == ids[2:]


def test_only_jobs_of_the_last_ten_seconds_are_kept_beyond_the_count(live_queue: LiveQueue) -> None:
    ids = ended(live_queue, 5)
    live_queue.age("completed", ids[:1], 9_000)
    live_queue.age("completed", ids[1:], 3_000)

    removed, _ = live_queue.run(trim_call(live_queue.name, keep=0))

    assert removed == 1
    assert sorted(live_queue.snapshot().job_ids("completed")) == sorted(ids[1:])


def test_one_sweep_trims_by_age_and_by_count(live_queue: LiveQueue) -> None:
    ids = ended(live_queue, 6)
    live_queue.age("completed", ids[:4], 2 * DAY_MS)
    live_queue.age("completed", ids[4:], 120_000)

    removed, _ = live_queue.run(trim_call(live_queue.name, keep=5))

    assert removed == 4
    assert sorted(live_queue.snapshot().job_ids("completed")) == sorted(ids[4:])


def test_dead_jobs_are_counted_apart(live_queue: LiveQueue) -> None:
    completed, dead = ended(live_queue, 2), ended(live_queue, 2, Outcome.FAIL)
    live_queue.age("completed", completed, 120_000)
    live_queue.age("dead", dead, 120_000)

    live_queue.run(configure_queue(live_queue.name, {"dead_keep": 1}))

    assert live_queue.run(trim_call(live_queue.name))[0] == 1

    info = live_queue.run(get_queue(live_queue.name))
    assert (info.counts["completed"], info.counts["dead"]) == (2, 1)  # type: ignore[index]  # StrEnum keys are strings


def complete_with_kept_result(live_queue: LiveQueue) -> str:
    """Completes a job with `keep_result` and makes it old enough for the next sweep."""
    job_id = live_queue.add()
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE, result=b"42", keep_result_ms=DAY_MS)
    live_queue.age("completed", [job_id], limits.KEEP_ENDED_MS + 1000)
    return job_id


def expiry_times(live_queue: LiveQueue, job_id: str) -> set[int]:
    return {live_queue.raw.pexpiretime(key) for key in live_queue.raw.keys(live_queue.record_key(job_id, "*"))}


def test_kept_result_is_readable_after_the_trim_until_it_expires(live_queue: LiveQueue) -> None:
    job_id = complete_with_kept_result(live_queue)

    assert live_queue.sweep().trimmed == 1

    assert live_queue.snapshot().job_ids("completed") == []
    assert live_queue.job(job_id).result == b"42"
    assert expiry_times(live_queue, job_id) == {int(live_queue.field(job_id, "finished_at") or 0) + DAY_MS}


def test_trim_deletes_a_job_whose_keep_result_has_passed(live_queue: LiveQueue) -> None:
    job_id = complete_with_kept_result(live_queue)
    live_queue.raw.hset(live_queue.record_key(job_id), "keep_until", live_queue.now_ms() - 1)

    live_queue.sweep()

    assert live_queue.raw.keys(live_queue.record_key(job_id, "*")) == []


def test_a_kept_result_does_not_expire_while_deleted_and_is_restored(live_queue: LiveQueue) -> None:
    job_id = complete_with_kept_result(live_queue)
    live_queue.sweep()
    live_queue.foreign = 1  # counted as trimmed twice
    result = live_queue.job(job_id).result

    live_queue.run(delete_job(job_id))
    assert live_queue.raw.pttl(live_queue.record_key(job_id, ":out")) == -1
    live_queue.run(restore_job(job_id, action_id="undo"))
    live_queue.age("completed", [job_id], 2 * 86_400_000)
    live_queue.sweep()

    assert live_queue.job(job_id).result == result
    assert live_queue.raw.pttl(live_queue.record_key(job_id, ":out")) > 0


def test_erasing_a_trimmed_job_deletes_its_kept_result(live_queue: LiveQueue) -> None:
    job_id = complete_with_kept_result(live_queue)
    live_queue.sweep()
    live_queue.foreign = 1  # counted as trimmed and as deleted

    live_queue.run(delete_job(job_id, options=DeleteOptions(erase=True)))

    assert live_queue.raw.keys(live_queue.record_key(job_id, "*")) == []


def test_trimmed_job_no_longer_expires_once_it_is_requeued(live_queue: LiveQueue) -> None:
    job_id = complete_with_kept_result(live_queue)
    live_queue.sweep()
    live_queue.foreign = 1  # counted as trimmed, and in the queue again

    live_queue.run(requeue_job(job_id, action_id="again"))

    assert (expiry_times(live_queue, job_id), live_queue.field(job_id, "keep_until")) == ({-1}, None)
    assert live_queue.claim_one().id == job_id
