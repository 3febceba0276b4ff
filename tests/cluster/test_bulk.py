"""A bulk operation over queues on different nodes of a cluster."""

import time

from leaseforge.core.queries.jobs import get_job
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.features.bulk.actions import create_operation, run_operation
from leaseforge.features.bulk.calls import LEADER_ROLE, save_progress_call
from leaseforge.features.bulk.rounds import (
    FINISHED,
    act_on_jobs,
    collect_jobs,
    drop_progress,
    load_progress,
    sample_jobs,
)
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from leaseforge.store.leader import elect_leader
from leaseforge.store.sync_store import connect_sync
from tests.cluster.redis_cluster import OwnCluster
from tests.support.audit import audit_all
from tests.support.bulk_rounds import order

QUEUES = ("flow", "flow.next")


def test_each_queues_part_lies_with_the_queue(cluster: OwnCluster) -> None:
    assert cluster.owner(QUEUES[0]) is not cluster.owner(QUEUES[1])
    with connect_sync(cluster.url) as store:
        jobs = [new_job("work", {}, queue=queue, delay_ms=600_000) for queue in QUEUES for _ in range(120)]
        store.run(enqueue_jobs(jobs))
        time.sleep(0.01)  # nodes have clocks of their own: what they stored must be older than the moment
        term = store.run(elect_leader(LEADER_ROLE, holder="one", ttl_ms=60_000))
        made = store.run(create_operation("0" * 32, order("promote", {"state": JobState.SCHEDULED})))
        work = store.run(load_progress(made))
        while store.run(collect_jobs(work, term=term, max_jobs=1000)) != FINISHED:
            pass
        assert work.counts().total == 240
        assert len(store.run(sample_jobs(work))) == 20
        store.run(save_progress_call(made.id, {}, term=term, before="collecting", after="ready"))
        work.operation = store.run(run_operation(made.id, user="ada"))
        while (queue := work.next_to_act_on()) is not None:
            assert store.run(act_on_jobs(work, queue, term=term, limit=100))[0] == "ok"

        assert work.counts().done == 240
        assert {store.run(get_job(job.id)).state for job in jobs[::40]} == {JobState.READY}
        store.run(drop_progress(work))
    for queue in QUEUES:
        audit_all(cluster.owner(queue).client, queue)
