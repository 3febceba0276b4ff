"""purge_dead: the dead letters of a moment go, what died later stays."""

import pytest

from leaseforge.core.queries.error_groups import list_error_groups
from leaseforge.core.queries.queues import get_queue
from leaseforge.core.transitions.actions.jobs import delete_job, restore_job, retry_job
from leaseforge.core.transitions.actions.queues import pause_queue, purge_dead_jobs, purge_queue
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model import limits
from leaseforge.model.errors import BadInput, QueueNotFound
from leaseforge.model.states import JobState
from tests.support import eventually_sync
from tests.support.live_queue import LiveQueue

pytestmark = pytest.mark.slow

UNTIL_NOW = 2**50


def kill(live_queue: LiveQueue, count: int, *, age_ms: int = 5000) -> list[str]:
    """Dead jobs."""
    ids = live_queue.add_many(count)
    for claimed in live_queue.claim(count):
        live_queue.settle(claimed, Outcome.FAIL, error_kind="E", error_message="no", max_attempts=1)
    live_queue.age("dead", ids, age_ms)
    return ids


def purge(live_queue: LiveQueue, before_ms: int = UNTIL_NOW) -> int:
    return live_queue.run(purge_dead_jobs(live_queue.name, before_ms=before_ms)).removed


def test_dead_jobs_are_deleted_and_no_others(live_queue: LiveQueue) -> None:
    kill(live_queue, 3)
    live_queue.add(unique_key="k")
    live_queue.settle(live_queue.claim_one(), Outcome.FAIL, permanent="told_so")
    completed = live_queue.add()
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)
    ready = live_queue.add()

    assert purge(live_queue) == 4

    assert live_queue.snapshot().sets["dead"] == {}
    assert live_queue.run(list_error_groups(live_queue.name)).items == ()
    assert live_queue.count("purged") == 4
    assert (live_queue.state(completed), live_queue.state(ready)) == (JobState.COMPLETED, JobState.READY)
    assert len(live_queue.snapshot().job_ids("deleted")) == 4
    with live_queue.unchanged():
        assert purge(live_queue) == 4  # a repeat reports the same jobs


def test_a_job_that_died_after_the_moment_stays(live_queue: LiveQueue) -> None:
    old, again = kill(live_queue, 2, age_ms=5000)
    moment = live_queue.now_ms() - 1000
    live_queue.run(retry_job(again, action_id="op"))
    live_queue.settle(live_queue.claim_one(), Outcome.FAIL, error_kind="E", error_message="no", max_attempts=1)
    later = kill(live_queue, 1, age_ms=0)

    assert purge(live_queue, moment) == 1

    assert set(live_queue.snapshot().sets["dead"]) == {again, *later}
    assert live_queue.snapshot().places(old) == ["deleted"]
    assert [group.size for group in live_queue.run(list_error_groups(live_queue.name)).items] == [2]


def test_the_very_millisecond_of_the_moment_is_not_before_it(live_queue: LiveQueue) -> None:
    [job_id] = kill(live_queue, 1)
    at_ms = int(live_queue.raw.zscore(live_queue.key("dead"), job_id))

    assert purge(live_queue, at_ms) == 0
    assert purge(live_queue, at_ms + 1) == 1


def test_many_go_chunk_by_chunk(live_queue: LiveQueue, monkeypatch: pytest.MonkeyPatch) -> None:
    kill(live_queue, 21)
    monkeypatch.setattr(limits, "CHUNK", 7)

    assert purge(live_queue) == 21


def test_a_missing_record_goes_and_a_live_job_among_the_dead_is_left_alone(live_queue: LiveQueue) -> None:
    [broken] = kill(live_queue, 1)
    alive = live_queue.add()
    live_queue.raw.delete(live_queue.record_key(broken))
    live_queue.raw.zrem(
        live_queue.key(f"index:error:{live_queue.run(list_error_groups(live_queue.name)).items[0].key}"), broken
    )
    live_queue.raw.delete(live_queue.key("errors"))
    live_queue.raw.zadd(live_queue.key("dead"), {alive: 5})

    assert purge(live_queue) == 1

    assert live_queue.state(alive) is JobState.READY
    assert live_queue.count("dropped") == 1


def test_unknown_queues_are_reported(live_queue: LiveQueue) -> None:
    with pytest.raises(QueueNotFound):
        purge(live_queue)
    with pytest.raises(BadInput):
        live_queue.run(purge_dead_jobs("no where", before_ms=1))


@pytest.mark.parametrize("state", ["dead", "ready", "held", "ordered"])
def test_jobs_that_were_restored_since_the_count_stay(live_queue, state, monkeypatch):
    fields = {} if state == "ready" else {"key": "acme", "ordered": state == "ordered"}
    ids = kill(live_queue, 9) if state == "dead" else live_queue.add_many(9, **fields)
    monkeypatch.setattr(limits, "CHUNK", 3)
    restored = ids[:4] + ids[5:7]
    for job_id in restored:
        live_queue.run(delete_job(job_id))
    seen = live_queue.run(get_queue(live_queue.name))
    eventually_sync(lambda: live_queue.now_ms() > seen.as_of_ms)
    for job_id in restored:
        live_queue.run(restore_job(job_id, action_id="undo"))
    if state == "held":
        live_queue.run(pause_queue(live_queue.name, key="acme"))

    if state == "dead":
        purge(live_queue, seen.as_of_ms + 1)
    else:
        live_queue.run(purge_queue(live_queue.name, sequence=seen.sequence, as_of_ms=seen.as_of_ms))

    assert [job_id for job_id in ids if live_queue.field(job_id, "state") != "deleted"] == restored
