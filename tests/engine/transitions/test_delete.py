"""delete: any state but running -> deleted or gone. restore: deleted -> the state before."""

import uuid
from collections.abc import Callable
from dataclasses import replace

import pytest

from leaseforge.errors import InvalidTransition, JobNotFound, UniqueKeyTaken
from leaseforge.jobs import JobState, ResultCode
from leaseforge.queries.jobs import get_job
from leaseforge.queries.queues import get_queue
from leaseforge.transitions.operator import DeleteOptions, delete_job, purge_queue, restore_job
from leaseforge.transitions.worker import Outcome
from tests.support.live_queue import LiveQueue, replies_lost, trim_call

ERASE = DeleteOptions(erase=True)


def completed(line: LiveQueue) -> str:
    job_id = line.add()
    line.settle(line.claim_one(), Outcome.COMPLETE, result=b"out")
    return job_id


def cancelled(line: LiveQueue) -> str:
    job_id = line.add()
    line.settle(line.claim_one(), Outcome.CANCELLED)
    return job_id


def retrying(line: LiveQueue) -> str:
    job_id = line.add()
    line.settle(line.claim_one(), Outcome.FAIL, error_kind="Broken", delay_ms=60_000)
    return job_id


def dead(line: LiveQueue) -> str:
    job_id = line.add()
    line.kill(job_id)
    return job_id


every_state = pytest.mark.parametrize(
    "make",
    [LiveQueue.add, lambda line: line.add(delay_ms=60_000), retrying, completed, cancelled, dead],
    ids=["ready", "scheduled", "retrying", "completed", "cancelled", "dead"],
)


@every_state
def test_a_restored_job_is_as_before(line: LiveQueue, make: Callable[[LiveQueue], str]) -> None:
    job_id = make(line)
    line.add()
    job, before = line.job(job_id), line.snapshot()
    line.run(delete_job(job_id, options=DeleteOptions("cleanup", "ben")))
    deletion = line.run(get_job(job_id, with_deleted=True)).deletion

    answers = [line.run(restore_job(job_id, action_id="undo")) for _ in range(2)]

    assert deletion is not None
    assert (deletion.by, deletion.operation, deletion.previous_state) == ("ben", "cleanup", job.state)
    assert answers == [ResultCode.OK, ResultCode.ALREADY_DONE]
    assert line.job(job_id) == replace(job, rev=job.rev + 2)
    assert (line.snapshot().sets, line.snapshot().parts) == (before.sets, before.parts)


def test_a_job_stays_deleted_while_another_holds_its_unique_key(line: LiveQueue) -> None:
    job_id = line.add(unique_key="report")
    line.run(delete_job(job_id))
    line.add(unique_key="report")

    with line.unchanged(), pytest.raises(UniqueKeyTaken):
        line.run(restore_job(job_id, action_id="undo"))


def test_deleted_jobs_are_erased_after_a_day(line: LiveQueue) -> None:
    ages_h = {line.add(): 25, (recent := line.add()): 23}
    for job_id, hours in ages_h.items():
        line.run(delete_job(job_id))
        line.raw.zincrby(line.key("deleted"), -hours * 3_600_000, job_id)

    line.run(trim_call(line.name))

    assert list(line.snapshot().records) == [recent]


@pytest.mark.parametrize(("used", "kept"), [(0.7, 1), (0.9, 0)])
def test_nothing_is_kept_while_redis_is_nearly_full(line: LiveQueue, used: float, kept: int) -> None:
    line.run(delete_job(line.add()))
    line.add()
    purge = purge_queue(line.name, sequence=2, as_of_ms=2**50)
    line.run(purge_queue(line.name, sequence=0, as_of_ms=0))  # loading a script takes memory
    line.run(trim_call(line.name))
    memory = line.raw.info("memory")
    line.raw.config_set("maxmemory", int(memory["used_memory"] / used))
    try:
        purged = line.run(purge)
        line.run(trim_call(line.name))
    finally:
        line.raw.config_set("maxmemory", memory["maxmemory"])

    assert (purged.removed, purged.restorable) == (1, kept)
    assert len(line.snapshot().records) == 2 * kept


@every_state
@pytest.mark.parametrize("is_deleted", [False, True])
def test_an_erased_job_leaves_no_keys(line: LiveQueue, make: Callable[[LiveQueue], str], is_deleted: bool) -> None:
    job_id = make(line)
    if is_deleted:
        line.run(delete_job(job_id))

    assert line.run(delete_job(job_id, options=ERASE)) is ResultCode.OK

    assert line.raw.keys(line.record_key(job_id, "*")) == []
    assert line.snapshot().places(job_id) == []
    assert line.count("deleted") == 1
    with pytest.raises(JobNotFound):
        line.job(job_id)


def test_a_running_job_is_not_deleted(line: LiveQueue) -> None:
    job_id = line.add()
    line.claim_one()

    with line.unchanged(), pytest.raises(InvalidTransition, match="running"):
        line.run(delete_job(job_id))


def test_what_was_erased_is_gone_for_its_old_worker_too(line: LiveQueue) -> None:
    job_id = line.add()
    claimed = line.claim_one()
    line.settle(claimed, Outcome.RELEASE)
    line.run(delete_job(job_id, options=ERASE))

    with line.unchanged(fenced=2):
        assert line.settle(claimed, Outcome.COMPLETE) is ResultCode.FENCED
        assert line.renew(claimed) == (ResultCode.FENCED,)


def test_an_unknown_job_cannot_be_deleted(line: LiveQueue) -> None:
    line.add()

    with line.unchanged(), pytest.raises(JobNotFound):
        line.run(delete_job(str(uuid.uuid4())))


def test_deleting_twice_tells_that_it_is_gone(line: LiveQueue) -> None:
    job_id = line.add()
    line.run(delete_job(job_id))

    with line.unchanged(), pytest.raises(JobNotFound):
        line.run(delete_job(job_id))


def test_a_delete_whose_reply_was_lost_is_already_done(line: LiveQueue) -> None:
    job_id = line.add()

    assert line.run(replies_lost(delete_job(job_id))) is ResultCode.ALREADY_DONE

    assert line.count("deleted") == 1


def test_a_job_is_found_in_whichever_queue_holds_it(line: LiveQueue) -> None:
    with LiveQueue(line.url, "other") as other:
        job_id = other.add()
        line.add()

        line.run(delete_job(job_id))

        assert other.ready() == []
        assert line.run(get_queue("line")).totals.get("deleted", 0) == 0


def test_only_a_job_in_the_state_asked_for_is_deleted(line: LiveQueue) -> None:
    job_id = line.add()

    with line.unchanged(), pytest.raises(InvalidTransition, match="ready"):
        line.run(delete_job(job_id, allowed_states=[JobState.DEAD]))
    line.run(delete_job(job_id, allowed_states=[JobState.DEAD, JobState.READY]))

    assert line.snapshot().places(job_id) == ["deleted"]


def test_a_running_job_without_a_lease_is_deleted(line: LiveQueue) -> None:
    """No sweep finds such a job: without an operator it would stay for ever."""
    job_id = line.add()
    claimed = line.claim_one()
    line.raw.zrem(line.key("running"), job_id)

    assert line.run(delete_job(job_id)) is ResultCode.OK

    line.run(restore_job(job_id, action_id="undo"))
    assert line.job(job_id).state is JobState.READY
    assert line.settle(claimed, Outcome.COMPLETE) is ResultCode.FENCED
