"""delete: any state but running -> deleted or gone. restore: deleted -> the state before."""

import uuid
from collections.abc import Callable
from dataclasses import replace

import pytest

from leaseforge.core.queries.jobs import get_job
from leaseforge.core.queries.queues import get_queue
from leaseforge.core.transitions.actions.jobs import DeleteOptions, delete_job, restore_job
from leaseforge.core.transitions.actions.queues import purge_queue
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.errors import InvalidTransition, JobNotFound, UniqueKeyTaken
from leaseforge.model.states import JobState, ResultCode
from tests.support.live_queue import LiveQueue, replies_lost, trim_call

ERASE = DeleteOptions(erase=True)


def completed(live_queue: LiveQueue) -> str:
    job_id = live_queue.add()
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE, result=b"out")
    return job_id


def cancelled(live_queue: LiveQueue) -> str:
    job_id = live_queue.add()
    live_queue.settle(live_queue.claim_one(), Outcome.CANCELLED)
    return job_id


def retrying(live_queue: LiveQueue) -> str:
    job_id = live_queue.add()
    live_queue.settle(live_queue.claim_one(), Outcome.FAIL, error_kind="Broken", delay_ms=60_000)
    return job_id


def dead(live_queue: LiveQueue) -> str:
    job_id = live_queue.add()
    live_queue.kill(job_id)
    return job_id


every_state = pytest.mark.parametrize(
    "make",
    [LiveQueue.add, lambda line: line.add(delay_ms=60_000), retrying, completed, cancelled, dead],
    ids=["ready", "scheduled", "retrying", "completed", "cancelled", "dead"],
)


@every_state
def test_a_restored_job_is_as_before(live_queue: LiveQueue, make: Callable[[LiveQueue], str]) -> None:
    job_id = make(live_queue)
    live_queue.add()
    job, before = live_queue.job(job_id), live_queue.snapshot()
    live_queue.run(delete_job(job_id, options=DeleteOptions("cleanup", "ben")))
    deletion = live_queue.run(get_job(job_id, with_deleted=True)).deletion

    answers = [live_queue.run(restore_job(job_id, action_id="undo")) for _ in range(2)]

    assert deletion is not None
    assert (deletion.by, deletion.operation, deletion.previous_state) == ("ben", "cleanup", job.state)
    assert answers == [ResultCode.OK, ResultCode.ALREADY_DONE]
    assert live_queue.job(job_id) == replace(job, rev=job.rev + 2)
    assert (live_queue.snapshot().sets, live_queue.snapshot().parts) == (before.sets, before.parts)


def test_a_job_stays_deleted_while_another_holds_its_unique_key(live_queue: LiveQueue) -> None:
    job_id = live_queue.add(unique_key="report")
    live_queue.run(delete_job(job_id))
    live_queue.add(unique_key="report")

    with live_queue.unchanged(), pytest.raises(UniqueKeyTaken):
        live_queue.run(restore_job(job_id, action_id="undo"))


def test_deleted_jobs_are_erased_after_a_day(live_queue: LiveQueue) -> None:
    ages_h = {live_queue.add(): 25, (recent := live_queue.add()): 23}
    for job_id, hours in ages_h.items():
        live_queue.run(delete_job(job_id))
        live_queue.raw.zincrby(live_queue.key("deleted"), -hours * 3_600_000, job_id)

    live_queue.run(trim_call(live_queue.name))

    assert list(live_queue.snapshot().records) == [recent]


@pytest.mark.parametrize(("used", "kept"), [(0.7, 1), (0.9, 0)])
def test_nothing_is_kept_while_redis_is_nearly_full(live_queue: LiveQueue, used: float, kept: int) -> None:
    live_queue.run(delete_job(live_queue.add()))
    live_queue.add()
    purge = purge_queue(live_queue.name, sequence=2, as_of_ms=2**50)
    live_queue.run(purge_queue(live_queue.name, sequence=0, as_of_ms=0))  # loading a script takes memory
    live_queue.run(trim_call(live_queue.name))
    memory = live_queue.raw.info("memory")
    live_queue.raw.config_set("maxmemory", int(memory["used_memory"] / used))
    try:
        purged = live_queue.run(purge)
        live_queue.run(trim_call(live_queue.name))
    finally:
        live_queue.raw.config_set("maxmemory", memory["maxmemory"])

    assert (purged.removed, purged.restorable) == (1, kept)
    assert len(live_queue.snapshot().records) == 2 * kept


@every_state
@pytest.mark.parametrize("is_deleted", [False, True])
def test_an_erased_job_leaves_no_keys(
    live_queue: LiveQueue, make: Callable[[LiveQueue], str], is_deleted: bool
) -> None:
    job_id = make(live_queue)
    if is_deleted:
        live_queue.run(delete_job(job_id))

    assert live_queue.run(delete_job(job_id, options=ERASE)) is ResultCode.OK

    assert live_queue.raw.keys(live_queue.record_key(job_id, "*")) == []
    assert live_queue.snapshot().places(job_id) == []
    assert live_queue.count("deleted") == 1
    with pytest.raises(JobNotFound):
        live_queue.job(job_id)


def test_a_running_job_is_not_deleted(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    live_queue.claim_one()

    with live_queue.unchanged(), pytest.raises(InvalidTransition, match="running"):
        live_queue.run(delete_job(job_id))


def test_an_erased_job_is_gone_for_its_old_worker_too(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    claimed = live_queue.claim_one()
    live_queue.settle(claimed, Outcome.RELEASE)
    live_queue.run(delete_job(job_id, options=ERASE))

    with live_queue.unchanged(fenced=2):
        assert live_queue.settle(claimed, Outcome.COMPLETE) is ResultCode.FENCED
        assert live_queue.renew(claimed) == (ResultCode.FENCED,)


def test_an_unknown_job_cannot_be_deleted(live_queue: LiveQueue) -> None:
    live_queue.add()

    with live_queue.unchanged(), pytest.raises(JobNotFound):
        live_queue.run(delete_job(str(uuid.uuid4())))


def test_deleting_twice_reports_that_it_is_gone(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    live_queue.run(delete_job(job_id))

    with live_queue.unchanged(), pytest.raises(JobNotFound):
        live_queue.run(delete_job(job_id))


def test_a_delete_whose_reply_was_lost_is_already_done(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()

    assert live_queue.run(replies_lost(delete_job(job_id))) is ResultCode.ALREADY_DONE

    assert live_queue.count("deleted") == 1


def test_a_job_is_found_in_whichever_queue_holds_it(live_queue: LiveQueue) -> None:
    with LiveQueue(live_queue.url, "other") as other:
        job_id = other.add()
        live_queue.add()

        live_queue.run(delete_job(job_id))

        assert other.ready() == []
        assert live_queue.run(get_queue("line")).totals.get("deleted", 0) == 0


def test_only_a_job_in_the_state_asked_for_is_deleted(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()

    with live_queue.unchanged(), pytest.raises(InvalidTransition, match="ready"):
        live_queue.run(delete_job(job_id, allowed_states=[JobState.DEAD]))
    live_queue.run(delete_job(job_id, allowed_states=[JobState.DEAD, JobState.READY]))

    assert live_queue.snapshot().places(job_id) == ["deleted"]


def test_a_running_job_without_a_lease_is_deleted(live_queue: LiveQueue) -> None:
    """No sweep finds such a job: without an operator it would stay for ever."""
    job_id = live_queue.add()
    claimed = live_queue.claim_one()
    live_queue.raw.zrem(live_queue.key("running"), job_id)

    assert live_queue.run(delete_job(job_id)) is ResultCode.OK

    live_queue.run(restore_job(job_id, action_id="undo"))
    assert live_queue.job(job_id).state is JobState.READY
    assert live_queue.settle(claimed, Outcome.COMPLETE) is ResultCode.FENCED
