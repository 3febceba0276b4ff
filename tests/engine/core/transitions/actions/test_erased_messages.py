"""An error group shows no message of an erased job."""

import pytest

from leaseforge.core.queries.error_groups import list_error_groups
from leaseforge.core.transitions.actions.jobs import DeleteOptions, delete_job
from leaseforge.core.transitions.actions.queues import configure_queue, purge_dead_jobs
from leaseforge.core.transitions.settle.settlements import Outcome

ERASE = DeleteOptions(erase=True)


def die(live_queue, order):
    job_id = live_queue.add()
    live_queue.kill(job_id, error_message=f"no order {order}")
    return job_id


def messages(live_queue):
    return [group.message for group in live_queue.run(list_error_groups(seen_within=3600)).items]


@pytest.mark.parametrize("way", ["erase", "erase after delete", "a day after delete", "purge", "retention"])
def test_the_message_goes_with_its_job(live_queue, way):
    job_id = die(live_queue, 7003)
    if "delete" in way:
        live_queue.run(delete_job(job_id))
        assert messages(live_queue) == ["no order 7003"]

    if "erase" in way:
        live_queue.run(delete_job(job_id, options=ERASE))
    elif way == "purge":
        live_queue.run(purge_dead_jobs(live_queue.name, before_ms=live_queue.now_ms() + 1, options=ERASE))
    else:
        live_queue.run(configure_queue(live_queue.name, {"dead_keep_ms": 60_000}))
        live_queue.age("dead" if way == "retention" else "deleted", [job_id], 90_000_000)
        live_queue.sweep()

    assert messages(live_queue) == [""]


@pytest.mark.parametrize("is_from_earlier_release", [False, True])
def test_the_newest_remaining_job_gives_the_message(live_queue, is_from_earlier_release):
    jobs = []
    for order in (7001, 7002, 7003):
        jobs.append(die(live_queue, order))
        live_queue.age("dead", jobs, 1000)
        live_queue.raw.zadd(live_queue.key(f"index:error:{live_queue.field(jobs[0], 'fp')}"), {jobs[-1]: order})
    if is_from_earlier_release:
        live_queue.raw.delete(live_queue.key("error:jobs"))

    seen = []
    for job_id in (jobs[2], jobs[0], jobs[1]):
        live_queue.run(delete_job(job_id, options=ERASE))
        seen += messages(live_queue)

    assert seen == ["no order 7002", "no order 7002", ""]


def test_the_messages_of_earlier_attempts_go_too(live_queue):
    job_id = live_queue.add()
    for kind in ("Timeout", "Refused"):
        live_queue.settle(live_queue.claim_one(), Outcome.FAIL, error_kind=kind, error_message="ada@example.com")
        live_queue.sweep()
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)

    live_queue.run(delete_job(job_id, options=ERASE))

    assert messages(live_queue) == ["", ""]
