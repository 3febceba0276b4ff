"""The index and the type counts in cases that the model test does not reach, and their repair."""

import pytest

from leaseforge.core.transitions.actions.jobs import delete_job, requeue_job
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.search.reindex import PAGE_SIZE, Reindexed, reindex_call, reindex_queue
from leaseforge.model.states import JobState
from tests.support.index_audit import audit_index
from tests.support.live_queue import LiveQueue, trim_call


@pytest.mark.parametrize("action", ["requeue", "delete"])
def test_trimmed_job_with_a_kept_result_leaves_the_counts_once(live_queue: LiveQueue, action: str) -> None:
    kept, _ = live_queue.add_many(2, tags=["vip"])
    for claim in live_queue.claim(2):
        live_queue.settle(claim, Outcome.COMPLETE)
    live_queue.raw.hset(live_queue.record_key(kept), "keep_until", live_queue.now_ms() + 600_000)
    live_queue.age("completed", [kept], 60_000)
    assert live_queue.run(trim_call(live_queue.name, keep=1)) == (1, False)
    audit_index(live_queue.raw, live_queue.name)
    live_queue.foreign = 1  # already counted as trimmed

    live_queue.run(requeue_job(kept, action_id="again") if action == "requeue" else delete_job(kept))

    audit_index(live_queue.raw, live_queue.name)


def test_quarantined_job_is_counted_as_dead_and_keeps_its_tags(live_queue: LiveQueue) -> None:
    job_id = live_queue.add(tags=["vip"])
    live_queue.remove_payload(job_id)

    assert live_queue.claim() == ()

    audit_index(live_queue.raw, live_queue.name)


@pytest.mark.parametrize("key", ["type_counts", "index:tag:vip"])
def test_key_of_the_wrong_type_stops_no_job_and_reindex_replaces_it(live_queue: LiveQueue, key: str) -> None:
    live_queue.raw.set(live_queue.key(key), "foreign")
    done, _ = live_queue.add_many(2, tags=["vip"])
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)
    assert live_queue.state(done) is JobState.COMPLETED

    live_queue.run(reindex_queue(live_queue.name))

    audit_index(live_queue.raw, live_queue.name)


def test_reindex_repairs_missing_entries_extra_entries_and_counts(live_queue: LiveQueue) -> None:
    dead, *_ = live_queue.add_many(PAGE_SIZE + 100, tags=["vip"], created_by="ci")
    live_queue.kill(dead)
    group = live_queue.key(f"index:error:{live_queue.field(dead, 'fp')}")
    live_queue.raw.delete(live_queue.key("index:creator:ci"), group)
    live_queue.raw.zrem(live_queue.key("index:tag:vip"), dead)
    live_queue.raw.zadd(live_queue.key("index:tag:vip"), {"gone": 1})
    live_queue.raw.hset(live_queue.key("type_counts"), mapping={"ready:work": "x", "running:old": 3})

    assert live_queue.run(reindex_queue(live_queue.name)) == Reindexed(PAGE_SIZE + 100, ())

    audit_index(live_queue.raw, live_queue.name)
    assert live_queue.raw.zrange(group, 0, -1) == [dead.encode()]


def test_reindex_keeps_the_counts_if_jobs_change_between_its_pages(live_queue: LiveQueue) -> None:
    live_queue.add_many(PAGE_SIZE + 100)
    progress, *_ = live_queue.run(reindex_call(live_queue.name, JobState.READY))
    live_queue.claim(1)
    live_queue.add("other")

    progress, _, is_counted, _ = live_queue.run(reindex_call(live_queue.name, JobState.READY, progress))

    assert (progress, is_counted) == (b"", 0)
    audit_index(live_queue.raw, live_queue.name)
