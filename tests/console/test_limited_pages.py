"""Pages tell a limited user what they leave out."""

from unittest.mock import Mock

import pytest

from leaseforge.core.transitions.enqueue.calls import enqueue_job, enqueue_jobs
from leaseforge.core.transitions.outbox.follow_ups import forward_follow_ups
from leaseforge.features.batches.producer import create_batch
from leaseforge.model.validation import new_job
from leaseforge_auth.access.permissions import Role
from leaseforge_control.live.snapshot_cache import MIN_CACHED_SIZE
from leaseforge_control.reads import limited_store
from tests.console.browsing import Visitor, words
from tests.control.actions.limited import limit_root
from tests.support.live_queue import LiveQueue
from tests.support.steps import start, start_children


@pytest.fixture
async def mia(operator: Visitor, redis_url: str) -> Visitor:
    limit_root(redis_url, ["mail", "shop.*"], Role.OPERATOR, username="operator")
    return operator


async def test_pages_name_the_queues_of_a_limited_user(mia, viewer):
    assert "Your queues: mail, shop.*" in words((await mia.get("/console/failed")).text)
    assert "Your queues" not in words((await viewer.get("/console/failed")).text)


async def test_overview_does_not_call_a_busy_installation_new(mia, store):
    await store.run(enqueue_job(new_job("echo", queue="billing")))

    page = await mia.text("/console")

    assert "No jobs in your queues yet" in page
    assert "Run your first job" not in page


async def test_child_names_the_queue_of_its_hidden_parent(mia, viewer, redis_url):
    with LiveQueue(redis_url, "billing") as billing:
        [child_id] = start_children(billing, start(billing), ["mail"])
        billing.run(forward_follow_ups("billing"))

    assert "Its parent is in billing." in await mia.text(f"/console/jobs/{child_id}")
    assert "Its parent is in" not in await viewer.text(f"/console/jobs/{child_id}")


async def test_batch_says_that_members_may_be_hidden(mia, store):
    member, then, alone = (new_job("echo", queue="mail") for _ in range(3))
    await store.run(create_batch([new_job("echo", queue="billing")], then))
    await store.run(create_batch([member], new_job("echo", queue="billing")))
    await store.run(enqueue_job(alone))

    then_page, member_page, other = [await mia.text(f"/console/jobs/{job.id}") for job in (then, member, alone)]

    assert "Only related jobs in your queues are shown." in then_page
    assert "Its batch is in billing." in member_page
    assert "related jobs" not in other


async def test_overview_adds_up_many_queues_only_once(mia, store, monkeypatch):
    await store.run(enqueue_jobs([new_job("echo", queue=f"shop.{number}") for number in range(MIN_CACHED_SIZE)]))
    add_up = Mock(wraps=limited_store.add_up)
    monkeypatch.setattr(limited_store, "add_up", add_up)
    await mia.text("/console")
    add_up.assert_called()
    add_up.reset_mock()

    assert "Throughput" in await mia.text("/console")
    add_up.assert_not_called()
