"""Schedules on Redis Cluster."""

from leaseforge import Schedule
from leaseforge.features.schedules import actions
from leaseforge.model.validation import new_job
from leaseforge.store.sync_store import connect_sync
from tests.cluster.redis_cluster import OwnCluster


def test_schedules_of_several_slots_are_found_run_and_deleted(cluster: OwnCluster) -> None:
    with connect_sync(cluster.url) as store:
        for name in "abc":
            store.run(actions.save_schedule(name, new_job("work", queue=name), Schedule(every=60, overlap="replace")))
            store.run(actions.run_schedule(name))
            store.run(actions.run_schedule(name))
        store.run(actions.delete_schedule("a"))

        page = store.run(actions.list_schedules())

    assert [[run.state for run in info.runs] for info in page.schedules] == [["ready", "cancelled"]] * 2
