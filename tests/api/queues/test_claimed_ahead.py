from leaseforge.model.states import JobState
from tests.console import sample


def test_slots_that_became_free_since_the_last_report_run_other_claimed_jobs() -> None:
    worker = sample.worker("a", "b", "c", running_count=16, running_by_queue={"a": 16})
    snapshot = sample.snapshot(
        *(sample.queue(name, running=count) for name, count in (("a", 3), ("b", 9), ("c", 9))), worker
    )

    assert [queue.counts[JobState.RUNNING] for queue in snapshot.queues] == [3, 9, 4]
    assert [queue.claimed_ahead for queue in snapshot.queues] == [0, 0, 5]
