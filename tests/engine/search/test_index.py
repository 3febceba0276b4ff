"""The index and the type counts in cases that the model test does not reach, and their repair."""

import pytest

from leaseforge.jobs import JobState
from leaseforge.search.reindex import PAGE_SIZE, Reindexed, reindex_call, reindex_queue
from leaseforge.transitions.operator import delete_job, requeue_job
from leaseforge.transitions.worker import Outcome
from tests.support.index_audit import audit_index
from tests.support.live_queue import LiveQueue, trim_call


@pytest.mark.parametrize("action", ["requeue", "delete"])
def test_trimmed_job_with_a_kept_result_leaves_the_counts_once(line: LiveQueue, action: str) -> None:
    kept, _ = line.add_many(2, tags=["vip"])
    for claim in line.claim(2):
        line.settle(claim, Outcome.COMPLETE)
    line.raw.hset(line.record_key(kept), "keep_until", line.now_ms() + 600_000)
    line.age("completed", [kept], 60_000)
    assert line.run(trim_call(line.name, keep=1)) == (1, False)
    audit_index(line.raw, line.name)
    line.foreign = 1  # already counted as trimmed

    line.run(requeue_job(kept, action_id="again") if action == "requeue" else delete_job(kept))

    audit_index(line.raw, line.name)


def test_quarantined_job_is_counted_as_dead_and_keeps_its_tags(line: LiveQueue) -> None:
    job_id = line.add(tags=["vip"])
    line.remove_payload(job_id)

    assert line.claim() == ()

    audit_index(line.raw, line.name)


@pytest.mark.parametrize("key", ["type_counts", "index:tag:vip"])
def test_key_of_the_wrong_type_stops_no_job_and_reindex_replaces_it(line: LiveQueue, key: str) -> None:
    line.raw.set(line.key(key), "foreign")
    done, _ = line.add_many(2, tags=["vip"])
    line.settle(line.claim_one(), Outcome.COMPLETE)
    assert line.state(done) is JobState.COMPLETED

    line.run(reindex_queue(line.name))

    audit_index(line.raw, line.name)


def test_reindex_repairs_missing_entries_extra_entries_and_counts(line: LiveQueue) -> None:
    dead, *_ = line.add_many(PAGE_SIZE + 100, tags=["vip"], created_by="ci")
    line.kill(dead)
    group = line.key(f"index:error:{line.field(dead, 'fp')}")
    line.raw.delete(line.key("index:creator:ci"), group)
    line.raw.zrem(line.key("index:tag:vip"), dead)
    line.raw.zadd(line.key("index:tag:vip"), {"gone": 1})
    line.raw.hset(line.key("type_counts"), mapping={"ready:work": "x", "running:old": 3})

    assert line.run(reindex_queue(line.name)) == Reindexed(PAGE_SIZE + 100, ())

    audit_index(line.raw, line.name)
    assert line.raw.zrange(group, 0, -1) == [dead.encode()]


def test_reindex_keeps_the_counts_if_jobs_change_between_its_pages(line: LiveQueue) -> None:
    line.add_many(PAGE_SIZE + 100)
    progress, *_ = line.run(reindex_call(line.name, JobState.READY))
    line.claim(1)
    line.add("other")

    progress, _, is_counted, _ = line.run(reindex_call(line.name, JobState.READY, progress))

    assert (progress, is_counted) == (b"", 0)
    audit_index(line.raw, line.name)
