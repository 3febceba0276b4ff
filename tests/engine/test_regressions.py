"""What was once wrong and found by exploring (tests/model), each as the shortest way there."""

from leaseforge.model.states import JobState, ResultCode
from tests.support.live_queue import LiveQueue


def test_jobs_of_a_crashed_worker_with_a_short_lease_are_recovered_by_sweeps_that_are_slower(
    live_queue: LiveQueue,
) -> None:
    """Each sweep of a worker with a longer lease looked like the end of an outage, and none ever recovered."""
    live_queue.sweep()
    job_id = live_queue.add()
    live_queue.claim_one(lease_ms=500)
    live_queue.expire(job_id)

    for _ in range(4):
        for time in ("swept_at", "recover_from"):
            if live_queue.raw.hexists(live_queue.key("meta"), time):
                live_queue.raw.hincrby(live_queue.key("meta"), time, -2000)
        live_queue.sweep()

    assert live_queue.state(job_id) is JobState.READY
    assert live_queue.count("recovered") == 1


def test_a_job_that_falls_due_in_a_repeated_exchange_wakes_a_worker(live_queue: LiveQueue) -> None:
    """The repeat promotes it, and then adopts what the first try claimed: nobody was told of the new job."""
    live_queue.add()
    later = live_queue.add(delay_ms=60_000)
    live_queue.exchange(1)
    live_queue.take_wake_token()
    live_queue.make_due(later)

    again = live_queue.exchange(1, number=live_queue.last_number)

    assert again.status is ResultCode.ALREADY_DONE
    assert again.more
    assert live_queue.take_wake_token()


def test_a_job_that_falls_due_in_an_exchange_of_the_past_wakes_a_worker(live_queue: LiveQueue) -> None:
    """An older number claims nothing, but what it promotes is there to be claimed."""
    live_queue.add()
    later = live_queue.add(delay_ms=60_000)
    live_queue.exchange()
    live_queue.exchange(1)
    live_queue.take_wake_token()
    live_queue.make_due(later)

    late = live_queue.exchange(1, number=live_queue.last_number - 1)

    assert not late.claimed
    assert late.more
    assert live_queue.take_wake_token()


def test_activity_before_the_first_sweep_is_in_the_coarse_statistics_too(live_queue: LiveQueue) -> None:
    """Buckets older than the last closed one were skipped when a queue was swept for the first time."""
    live_queue.add()
    [fresh] = live_queue.raw.keys(live_queue.key("stats:10:*"))
    number = int(fresh.rpartition(b":")[2])
    live_queue.raw.rename(fresh, live_queue.key(f"stats:10:{number - 30}"))

    for _ in range(12):
        live_queue.sweep()

    coarse = [int(live_queue.raw.hget(key, "enqueued")) for key in live_queue.raw.keys(live_queue.key("stats:3600:*"))]
    assert coarse == [1]
