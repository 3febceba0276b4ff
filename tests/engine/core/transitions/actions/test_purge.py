"""purge: ready -> gone, of exactly the jobs an operator was shown."""

from collections.abc import Sequence

import pytest

from leaseforge.core.queries.queues import QueueInfo, get_queue
from leaseforge.core.transitions.actions.jobs import DeleteOptions, cancel_job, requeue_job, retry_job
from leaseforge.core.transitions.actions.queues import Purged, purge_call, purge_queue, resume_call
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.model.claim import Claim
from leaseforge.model.errors import BadInput
from leaseforge.model.states import JobState
from tests.support.live_queue import LiveQueue


def shown(live_queue: LiveQueue) -> QueueInfo:
    """What the operator sees before confirming. A millisecond later something else may have become ready."""
    info = live_queue.run(get_queue(live_queue.name))
    while live_queue.now_ms() <= info.as_of_ms:
        pass
    return info


def purge(live_queue: LiveQueue, info: QueueInfo) -> int:
    return live_queue.run(purge_queue(live_queue.name, sequence=info.sequence, as_of_ms=info.as_of_ms)).removed


def release(live_queue: LiveQueue, claimed: Sequence[Claim]) -> None:
    for start in range(0, len(claimed), 200):
        part = claimed[start : start + 200]
        live_queue.exchange(0, [Settlement(job.id, job.token, Outcome.RELEASE) for job in part])


def test_ready_jobs_are_deleted(live_queue: LiveQueue) -> None:
    ids = live_queue.add_many(3)
    live_queue.settle(live_queue.claim_one(), Outcome.RELEASE)  # leaves a history

    assert purge(live_queue, shown(live_queue)) == 3

    assert live_queue.ready() == []
    assert set(live_queue.snapshot().job_ids("deleted")) == set(ids)
    assert live_queue.count("purged") == 3


def test_only_ready_jobs_go(live_queue: LiveQueue) -> None:
    running = live_queue.add()
    live_queue.claim_one()
    scheduled = live_queue.add(delay_ms=60_000)
    dead = live_queue.add()
    live_queue.kill(dead)
    live_queue.add()

    assert purge(live_queue, shown(live_queue)) == 1

    assert [live_queue.state(job_id) for job_id in (running, scheduled, dead)] == [
        JobState.RUNNING,
        JobState.SCHEDULED,
        JobState.DEAD,
    ]


def test_a_job_that_arrived_later_stays(live_queue: LiveQueue) -> None:
    live_queue.add_many(3)
    later = live_queue.add(delay_ms=60_000)
    info = shown(live_queue)
    fresh, above, below = live_queue.add(), live_queue.add(priority=5), live_queue.add(priority=-5)
    live_queue.make_due(later)
    live_queue.sweep()

    assert purge(live_queue, info) == 3

    assert live_queue.ready() == [above, fresh, later, below]


def test_a_job_that_was_released_or_recovered_since_stays_though_its_sequence_is_old(live_queue: LiveQueue) -> None:
    released, recovered, waiting = live_queue.add_many(3)
    claimed = live_queue.claim(2)
    info = shown(live_queue)
    live_queue.settle(claimed[0], Outcome.RELEASE)
    live_queue.expire(recovered)
    live_queue.sweep()

    assert purge(live_queue, info) == 1

    assert live_queue.ready() == [released, recovered]
    assert live_queue.run(get_queue(live_queue.name)).totals["purged"] == 1
    assert live_queue.snapshot().places(waiting) == ["deleted"]


def test_a_replayed_job_stays(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    live_queue.kill(job_id)
    info = shown(live_queue)
    live_queue.run(retry_job(job_id, action_id="op"))

    assert purge(live_queue, info) == 0

    assert live_queue.state(job_id) is JobState.READY


def test_a_purge_repeated_removes_nothing_more(live_queue: LiveQueue) -> None:
    live_queue.add_many(3)
    info = shown(live_queue)
    purge(live_queue, info)
    live_queue.add()

    with live_queue.unchanged():
        assert purge(live_queue, info) == 3


@pytest.mark.slow
def test_six_hundred_jobs_over_several_priorities_go_in_chunks_around_those_that_stay(live_queue: LiveQueue) -> None:
    kept, later = [], []
    for priority in (7, 0, -7):
        live_queue.add_many(230, priority=priority)
    claimed = [job for _ in range(4) for job in live_queue.claim(200)]
    info = shown(live_queue)
    # Every third one was running when the count was shown and is given back after it; the rest was shown.
    release(live_queue, claimed)
    for place, job in enumerate(claimed):
        if place % 3:
            live_queue.raw.hset(live_queue.record_key(job.id), "ready_at", info.as_of_ms - 1)
        else:
            kept.append(job.id)
    for priority in (7, 0, -7):
        later += live_queue.add_many(5, priority=priority)

    removed = purge(live_queue, info)

    assert removed == 690 - len(kept)
    assert sorted(live_queue.ready()) == sorted(kept + later)


def test_hundreds_that_stay_in_one_priority_are_passed_over_once(live_queue: LiveQueue) -> None:
    live_queue.add_many(700)
    claimed = [job for _ in range(4) for job in live_queue.claim(200)]
    info = shown(live_queue)
    # Draining workers give back what they held in no particular order.
    release(live_queue, claimed[::-1])
    chunks, score, skip = 0, "-inf", 0

    while score:
        chunk = live_queue.run(
            purge_call(live_queue.name, sequence=info.sequence, as_of_ms=info.as_of_ms, score=score, skip=skip)
        )
        score, skip = chunk.score, chunk.skip
        assert chunk.removed == 0
        chunks += 1
        assert chunks <= 4


def test_a_purge_of_an_empty_queue_removes_nothing(live_queue: LiveQueue) -> None:
    live_queue.run(resume_call(live_queue.name))

    assert live_queue.run(purge_queue(live_queue.name, sequence=10, as_of_ms=live_queue.now_ms())).removed == 0


def test_a_bad_queue_name_is_refused(live_queue: LiveQueue) -> None:
    with pytest.raises(BadInput):
        live_queue.run(purge_queue("no queue", sequence=1, as_of_ms=1))


@pytest.mark.slow
@pytest.mark.parametrize("is_held", [False, True], ids=["ready", "held"])
def test_line_that_runs_during_a_purge_has_no_gap(live_queue: LiveQueue, is_held: bool) -> None:
    ids = live_queue.add_many(450, key="acme", ordered=True)
    running = list(live_queue.claim(2) + live_queue.claim(2)) if is_held else []
    info, score, skip, ran = shown(live_queue), "-inf", 0, []
    newer = live_queue.add(key="acme", ordered=True)

    while score:
        chunk = live_queue.run(
            purge_call(live_queue.name, sequence=info.sequence, as_of_ms=info.as_of_ms, score=score, skip=skip)
        )
        score, skip = chunk.score, chunk.skip
        for job in running:
            live_queue.settle(job, Outcome.COMPLETE)
            ran.append(job.id)
        running = list(live_queue.claim(1) or live_queue.claim(1))

    ran = [job_id for job_id in (*ran, *(job.id for job in running)) if job_id != newer]
    assert ran == ids[: len(ran)]
    assert live_queue.count("purged") == 450 - len(ran)
    assert live_queue.state(newer) != "deleted"


@pytest.mark.parametrize("is_counted", [True, False])
def test_new_turn_of_an_ordered_job_does_not_change_whether_it_is_purged(
    live_queue: LiveQueue, is_counted: bool
) -> None:
    _, second = live_queue.add_many(2, key="acme", ordered=True)
    if not is_counted:
        live_queue.run(cancel_job(second, action_id="cancel"))
    [first] = live_queue.claim(2)
    live_queue.add_many(5)
    info = shown(live_queue)
    if not is_counted:
        live_queue.run(requeue_job(second, action_id="requeue"))
        live_queue.claim(3)
    assert live_queue.job(second).waits_for == "key"

    live_queue.settle(first, Outcome.COMPLETE)
    live_queue.sweep()
    purge(live_queue, info)

    assert live_queue.raw.hget(live_queue.key(f"job:{second}"), "state") == (b"deleted" if is_counted else b"ready")


@pytest.mark.slow
@pytest.mark.parametrize("line_length", [2, 4])
@pytest.mark.parametrize("newer_keys", [0, 3, 450])
def test_counted_jobs_are_purged_after_new_turns_among_newer_jobs(
    live_queue: LiveQueue, line_length: int, newer_keys: int
) -> None:
    lines = [live_queue.add_many(line_length, key=f"key-{n}", ordered=True) for n in range(20)]
    running = live_queue.claim(80)
    live_queue.add()
    info = shown(live_queue)
    live_queue.claim_one()
    newer = [live_queue.add(key=f"newer-{n}") for n in range(newer_keys)] + live_queue.add_many(2)
    for job in running:
        live_queue.settle(job, Outcome.COMPLETE)
    live_queue.sweep()
    assert {live_queue.state(line[1]) for line in lines} == {"ready"}

    assert purge(live_queue, info) == 20 * (line_length - 1)
    assert {live_queue.state(job_id) for job_id in newer} == {"ready"}


def test_job_that_is_requeued_after_its_new_turn_is_newer(live_queue: LiveQueue) -> None:
    _, second = live_queue.add_many(2, key="acme", ordered=True)
    [first] = live_queue.claim(2)
    live_queue.add()
    live_queue.settle(first, Outcome.COMPLETE)
    live_queue.sweep()
    live_queue.run(cancel_job(second, action_id="cancel"))
    info = shown(live_queue)
    live_queue.run(requeue_job(second, action_id="requeue"))

    assert purge(live_queue, info) == 1
    assert live_queue.state(second) == "ready"


def test_a_repeated_purge_also_counts_the_jobs_of_the_request_that_broke_off(live_queue):
    for _ in range(250):
        live_queue.add()
    info = live_queue.run(get_queue(live_queue.name))
    request = {"sequence": info.sequence, "as_of_ms": info.as_of_ms, "options": DeleteOptions("cleanup")}
    assert live_queue.run(purge_call(live_queue.name, **request)).removed == 200

    assert live_queue.run(purge_queue(live_queue.name, **request)) == Purged(250, 250)

    live_queue.add()
    later = request | {"sequence": info.sequence + 1, "as_of_ms": live_queue.now_ms()}
    assert live_queue.run(purge_queue(live_queue.name, **later)) == Purged(1, 1)
