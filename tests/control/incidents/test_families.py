"""A child job that makes its parent fail opens one incident."""

import pytest

from leaseforge.core.transitions.outbox.follow_ups import forward_follow_ups
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge_control.incidents.monitor import IncidentMonitor
from leaseforge_control.live.snapshot_cache import read_snapshot
from tests.support.live_queue import LiveQueue
from tests.support.steps import start, start_children


@pytest.fixture
def queue(redis_url):
    with LiveQueue(redis_url) as opened:
        yield opened


def kill(queue, job_type, **settlement):
    """Lets the next job fail for good."""
    failure = {"error_kind": "OSError", "error_message": "no paper", "job_type": job_type}
    queue.settle(queue.claim_one(), Outcome.FAIL, max_attempts=1, **failure, **settlement)


def fail_family(queue):
    parent = start(queue, type="order")
    start_children(queue, parent, [queue.name])
    kill(queue, "child")
    queue.make_due(parent.id)
    kill(queue, "order", permanent="step_failed")


async def find_causes(store):
    monitor = IncidentMonitor(store, ttl_s=0, journal_error=str, failovers=None)
    incidents = (await monitor.check(await read_snapshot(store))).incidents
    return {each.subject: each.cause for each in incidents if each.kind == "type_failing"}


async def test_the_incident_of_the_parent_covers_its_child(store, queue):
    fail_family(queue)
    start_children(queue, start(queue, type="order"), [queue.name] * 2)
    kill(queue, "child")  # its parent still waits for the other child

    assert await find_causes(store) == {
        "order": "New error in line. It comes from child jobs (child). A retry runs them too."
    }


async def test_an_error_keeps_its_incident_if_a_retry_of_parents_would_leave_a_job(store, queue):
    fail_family(queue)
    queue.add(type="child")
    kill(queue, "child")

    assert set(await find_causes(store)) == {"order", "child"}


async def test_the_parent_still_covers_its_child_when_their_dead_jobs_are_counted_again(store, queue):
    for _ in range(20):
        fail_family(queue)
    monitor = IncidentMonitor(store, ttl_s=3600, journal_error=str, failovers=None)
    await monitor.check(await read_snapshot(store))
    fail_family(queue)

    incidents = (await monitor.check(await read_snapshot(store))).incidents

    assert [each.subject for each in incidents if each.kind == "type_failing"] == ["order"]


async def test_children_in_another_queue_keep_their_incident(store, queue, redis_url):
    parent = start(queue, type="order")
    start_children(queue, parent, ["billing"])
    queue.run(forward_follow_ups(queue.name))
    with LiveQueue(redis_url, "billing") as billing:
        kill(billing, "child")
        billing.run(forward_follow_ups("billing"))
    queue.make_due(parent.id)
    kill(queue, "order", permanent="step_failed")

    assert await find_causes(store) == {
        "order": "New error in line. It comes from child jobs (in billing). A retry runs them too.",
        "child": "New error in billing.",
    }
