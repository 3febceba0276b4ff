"""What API, console and producers look at."""

import uuid
from datetime import UTC, datetime

import pytest

from leaseforge.core.queries.jobs import get_job, list_jobs
from leaseforge.core.queries.queues import get_queue, list_queue_names, list_queues, sum_totals
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.statistics.history import SERIES, BucketSize, add_statistics_call, get_throughput, roll_up_all
from leaseforge.model import limits
from leaseforge.model.errors import BadInput, JobNotFound, QueueNotFound
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from tests.support.live_queue import LiveQueue


def end(live_queue: LiveQueue, count: int, outcome: Outcome = Outcome.COMPLETE) -> list[str]:
    """Jobs that ended one after the other, the oldest first."""
    ids = live_queue.add_many(count)
    state = "completed" if outcome is Outcome.COMPLETE else "dead"
    for place, claimed in enumerate(live_queue.claim(count)):
        live_queue.settle(claimed, outcome, permanent="told_so")
        live_queue.age(state, [claimed.id], (count - place) * 1000)
    return ids


def test_a_queue_counts_its_jobs_by_state(live_queue: LiveQueue) -> None:
    end(live_queue, 2)
    end(live_queue, 1, Outcome.FAIL)
    live_queue.add(delay_ms=60_000)
    live_queue.add_many(3)
    live_queue.claim_one()

    info = live_queue.run(get_queue(live_queue.name))

    assert dict(info.counts) == {
        JobState.SCHEDULED: 1,
        JobState.READY: 2,
        JobState.RUNNING: 1,
        JobState.RETRYING: 0,
        JobState.COMPLETED: 2,
        JobState.DEAD: 1,
        JobState.CANCELLED: 0,
        JobState.DELETED: 0,
    }
    assert info.size == 7
    assert (info.totals["enqueued"], info.totals["claimed"], info.totals["completed"]) == (7, 4, 2)
    assert info.sequence == 6
    assert abs(info.as_of_ms - live_queue.now_ms()) < 60_000


@pytest.mark.parametrize("priority_of_oldest", [3, 0, -3])
def test_the_age_of_the_oldest_ready_job_is_found_in_any_priority(
    live_queue: LiveQueue, priority_of_oldest: int
) -> None:
    for priority in range(-3, 4):
        live_queue.add(priority=priority)
    oldest = live_queue.add(priority=priority_of_oldest)
    live_queue.raw.zrem(live_queue.key("ready"), *[m for m in live_queue.snapshot().sets["ready"] if oldest not in m])
    for priority in range(-3, 4):
        live_queue.add(priority=priority)
    live_queue.raw.hset(live_queue.record_key(oldest), "ready_at", live_queue.now_ms() - 90_000)

    oldest_s = live_queue.run(get_queue(live_queue.name)).oldest_ready_s

    assert oldest_s is not None
    assert 90 <= oldest_s < 150
    live_queue.raw.flushdb()


def test_a_queue_without_ready_jobs_has_no_oldest(live_queue: LiveQueue) -> None:
    live_queue.add(delay_ms=60_000)

    assert live_queue.run(get_queue(live_queue.name)).oldest_ready_s is None


def test_queues_come_in_the_order_of_their_names(live_queue: LiveQueue) -> None:
    live_queue.run(enqueue_jobs([new_job("work", queue=name) for name in ("b", "a", "B", "c.1")]))

    assert live_queue.run(list_queue_names()) == ["B", "a", "b", "c.1"]
    assert [info.name for info in live_queue.run(list_queues())] == ["B", "a", "b", "c.1"]


def test_an_unknown_queue_raises(live_queue: LiveQueue) -> None:
    with pytest.raises(QueueNotFound):
        live_queue.run(get_queue("nowhere"))
    with pytest.raises(BadInput):
        live_queue.run(get_queue("no where"))
    assert live_queue.run(list_queues()) == []
    assert live_queue.run(list_jobs("nowhere", JobState.READY)).total == 0


@pytest.mark.parametrize("job_id", ["", "x", "{}", str(uuid.UUID(int=0)), "../../etc", "A" * 36])
def test_an_unknown_job_raises(live_queue: LiveQueue, job_id: str) -> None:
    live_queue.add()

    with pytest.raises(JobNotFound):
        live_queue.run(get_job(job_id))


def test_lists_have_the_order_of_their_state(live_queue: LiveQueue) -> None:
    completed = end(live_queue, 3)
    dead = end(live_queue, 3, Outcome.FAIL)
    soon, later = live_queue.add(delay_ms=60_000), live_queue.add(delay_ms=90_000)
    running = [live_queue.add() for _ in range(2)]
    live_queue.claim_one(lease_ms=60_000)
    live_queue.claim_one(lease_ms=1000)
    low, high = live_queue.add(priority=-1), live_queue.add(priority=1)

    def listed(state: JobState) -> list[str]:
        return [job.id for job in live_queue.run(list_jobs(live_queue.name, state)).items]

    assert listed(JobState.COMPLETED) == completed[::-1]
    assert listed(JobState.DEAD) == dead[::-1]
    assert listed(JobState.SCHEDULED) == [soon, later]
    assert listed(JobState.RUNNING) == running[::-1]
    assert listed(JobState.READY) == [high, low]
    assert listed(JobState.CANCELLED) == []


def test_pages_cover_a_list_once_and_carry_no_payloads(live_queue: LiveQueue) -> None:
    ids = live_queue.add_many(25)

    pages = [
        live_queue.run(list_jobs(live_queue.name, JobState.READY, offset=offset, limit=10))
        for offset in (0, 10, 20, 30)
    ]

    assert [job.id for page in pages for job in page.items] == ids
    assert {page.total for page in pages} == {25}
    assert {job.payload for page in pages for job in page.items} == {None}
    assert pages[1].items[0].state is JobState.READY


@pytest.mark.parametrize(
    ("offset", "limit"), [(-1, 10), (0, 0), (0, limits.MAX_PAGE + 1), (limits.MAX_OFFSET + 1, 10), (-5, -5)]
)
def test_a_page_outside_its_bounds_is_refused(live_queue: LiveQueue, offset: int, limit: int) -> None:
    with pytest.raises(BadInput, match=r"offset|limit"):
        live_queue.run(list_jobs(live_queue.name, JobState.READY, offset=offset, limit=limit))


def test_a_running_job_shows_its_lease_in_lists_too(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    claimed = live_queue.claim_one()

    [listed] = live_queue.run(list_jobs(live_queue.name, JobState.RUNNING)).items

    assert listed.lease == live_queue.job(job_id).lease
    assert listed.lease is not None
    assert listed.lease.fence == claimed.fence


def test_throughput_has_no_gaps_and_ends_with_now(live_queue: LiveQueue) -> None:
    end(live_queue, 3)

    series = live_queue.run(get_throughput(seconds=60, queue=live_queue.name))

    assert (series.step_s, len(series.points)) == (10, 6)
    assert sum(point.enqueued for point in series.points) == 3
    assert sum(point.completed for point in series.points) == 3
    times = [point.at.timestamp() for point in series.points]
    assert times == [times[0] + 10 * place for place in range(6)]
    assert 0 <= live_queue.now_ms() / 1000 - times[-1] < 60


def test_throughput_of_all_queues_is_their_sum_and_of_one_its_own(live_queue: LiveQueue) -> None:
    live_queue.run(enqueue_jobs([new_job("work", queue=name) for name in ("a", "a", "b")]))
    for _ in range(2):  # a bucket added up twice counts once
        assert live_queue.run(roll_up_all(holder="one"))

    def enqueued(queue: str | None) -> int:
        return sum(point.enqueued for point in live_queue.run(get_throughput(queue=queue)).points)

    assert (enqueued(None), enqueued("a"), enqueued("b")) == (3, 2, 1)
    assert live_queue.run(get_throughput(seconds=10**9)).points[0].at < datetime.now(UTC)


def test_throughput_aligns_queues_read_across_a_bucket_boundary() -> None:
    quiet, busy = [0] * len(SERIES), [1] * len(SERIES)

    call = add_statistics_call(
        BucketSize.TEN_SECONDS, 3, [(49_999, [quiet, busy, quiet]), (50_000, [busy, quiet, quiet])]
    )

    triples = list(zip(call.rest[::3], call.rest[1::3], call.rest[2::3], strict=True))
    assert triples == [(3, name, 2) for name in SERIES]


def test_only_one_process_sums_throughput_at_a_time(live_queue: LiveQueue) -> None:
    assert live_queue.run(roll_up_all(holder="one"))
    assert not live_queue.run(roll_up_all(holder="two"))


def test_throughput_is_zero_without_queues(live_queue: LiveQueue) -> None:
    assert {point.enqueued for point in live_queue.run(get_throughput()).points} == {0}


def test_totals_are_the_sum_over_queues(live_queue: LiveQueue) -> None:
    live_queue.run(enqueue_jobs([new_job("work", queue=name) for name in ("a", "a", "b")]))

    assert sum_totals(live_queue.run(list_queues()))["enqueued"] == 3


def test_statistics_expire_after_two_hours(live_queue: LiveQueue) -> None:
    live_queue.add()

    [bucket] = live_queue.raw.keys(live_queue.key("stats:*"))
    assert 7_000_000 < live_queue.raw.pttl(bucket) <= 7_200_000
