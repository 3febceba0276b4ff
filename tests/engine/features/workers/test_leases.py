"""What a worker's page tells of its leases: the worker's word compared with the queues' own."""

import msgspec
import pytest

from leaseforge.core.transitions.actions.jobs import cancel_job
from leaseforge.core.transitions.claim.leases import progress_call
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.workers.leases import get_reported_leases, lost_jobs
from leaseforge.features.workers.model import Command, ReportedJob
from leaseforge.features.workers.queries import get_worker
from leaseforge.features.workers.registration import command_worker, register_worker
from leaseforge.model.claim import Claim
from leaseforge.model.jobs import Progress
from leaseforge.model.keys import worker_command_key
from tests.support.live_queue import LiveQueue
from tests.support.sample_calls import REPORT


def reported(live_queue: LiveQueue, *jobs: ReportedJob | Claim) -> None:
    """The worker says that it runs these."""
    running = tuple(
        job if isinstance(job, ReportedJob) else ReportedJob(job.id, job.queue, job.type, job.fence, 1000)
        for job in jobs
    )
    report = msgspec.structs.replace(REPORT, running=running, running_count=len(running))
    live_queue.run(register_worker(report))


def test_a_running_job_is_held_under_its_lease(live_queue: LiveQueue) -> None:
    live_queue.add()
    claimed = live_queue.claim_one(lease_ms=60_000)
    live_queue.run(progress_call("line", claimed.id, claimed.token, percent=40, note="pages"))
    live_queue.run(cancel_job(claimed.id, action_id="op"))
    reported(live_queue, claimed)

    [one] = live_queue.run(get_reported_leases(live_queue.run(get_worker("w1"))))

    assert (one.job.id, one.job.queue) == (claimed.id, "line")
    assert one.lease is not None
    assert 0 < one.lease.left.total_seconds() <= 60
    assert (one.lease.fence, one.lease.attempts) == (claimed.fence, 1)
    assert one.lease.progress == Progress(40, "pages")
    assert one.lease.cancel_requested


def test_an_expired_lease_is_marked_before_recovery(live_queue: LiveQueue) -> None:
    live_queue.add()
    claimed = live_queue.claim_one()
    live_queue.expire(claimed.id)
    reported(live_queue, claimed)

    [one] = live_queue.run(get_reported_leases(live_queue.run(get_worker("w1"))))

    assert one.lease is not None
    assert one.lease.left.total_seconds() < 0


def test_the_jobs_a_worker_died_with_are_known_although_it_never_reported_them(live_queue: LiveQueue) -> None:
    reported(live_queue)
    died_with = live_queue.add_many(4)
    live_queue.add("later")
    live_queue.claim(4, run_id="w1")
    live_queue.expire(*died_with)
    live_queue.sweep()
    live_queue.settle(live_queue.claim_one(run_id="w2"), Outcome.COMPLETE)

    jobs = live_queue.run(lost_jobs(live_queue.run(get_worker("w1"))))

    assert sorted(job.id for job in jobs) == sorted(died_with)
    assert sorted(job.state for job in jobs) == ["completed", "ready", "ready", "ready"]
    assert {(job.queue, job.type) for job in jobs} == {("line", "work")}


def test_ended_or_reclaimed_jobs_are_not_held(live_queue: LiveQueue) -> None:
    live_queue.add_many(2)
    ended, lost = live_queue.claim(2)
    live_queue.settle(ended, Outcome.COMPLETE)
    stale = ReportedJob(lost.id, "line", "work", lost.fence - 1, 1000)
    reported(live_queue, ended, stale)

    assert [one.lease for one in live_queue.run(get_reported_leases(live_queue.run(get_worker("w1"))))] == [None, None]


@pytest.mark.parametrize(
    "job",
    [
        ReportedJob("not an id", "line", "work", 1, 1000),
        ReportedJob("00000000-0000-4000-8000-000000000001", "no such {queue}", "work", 1, 1000),
        ReportedJob("00000000-0000-4000-8000-000000000001", "line", "work", 1, 1000),
    ],
)
def test_an_invalid_reported_job_is_not_held(live_queue: LiveQueue, job: ReportedJob) -> None:
    reported(live_queue, job)

    assert [one.lease for one in live_queue.run(get_reported_leases(live_queue.run(get_worker("w1"))))] == [None]


def test_a_damaged_lease_hides_no_other(live_queue: LiveQueue) -> None:
    live_queue.add_many(2)
    first, second = live_queue.claim(2)
    reported(live_queue, first, second)
    with live_queue.planted(f"job:{first.id}", b"of somebody else"):
        leases = [one.lease for one in live_queue.run(get_reported_leases(live_queue.run(get_worker("w1"))))]

    assert leases[0] is None
    assert leases[1] is not None


def test_get_worker_returns_the_pending_command(live_queue: LiveQueue) -> None:
    reported(live_queue)
    live_queue.run(command_worker("w1", "quiet"))

    assert live_queue.run(get_worker("w1")).wanted is Command.QUIET

    live_queue.raw.set(worker_command_key("w1"), "damaged")
    assert live_queue.run(get_worker("w1")).wanted is None
