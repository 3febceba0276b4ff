"""The demo shop. Its first minute in the console is a browser story."""

import pytest

from leaseforge.core.queries.queues import list_queues
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.features.schedules.calls import names_call
from leaseforge.features.search.find import find_jobs
from leaseforge.model.query import parse_query
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import connect
from leaseforge_cli.dev import demo_load


@pytest.fixture
async def store(redis_url):
    store = connect(redis_url)
    yield store
    await store.aclose()


async def test_closing_leaves_only_foreign_jobs_and_order_numbers_continue(store):
    await store.run(demo_load.close_shop())
    assert await store.run(list_queues()) == []
    await store.run(demo_load.open_shop())
    foreign = await store.run(enqueue_job(new_job("mine", queue="shop-mail")))

    await store.run(demo_load.close_shop())
    await store.run(demo_load.take_orders(1))

    left = (await store.run(find_jobs(parse_query("state:ready state:scheduled -type:shop.call_webhook")))).items
    assert {job.search[0] if job.search else job.id for job in left} == {foreign.id, "order:4725"}
    assert await store.run(names_call("shop-exports", 10)) == (0, [])


async def test_flood_has_the_key_of_its_customer(store):
    await store.run(demo_load.open_shop())

    flood = (await store.run(find_jobs(parse_query("type:shop.call_webhook key:acme"), limit=50))).items

    assert len({job.search for job in flood}) == 50


async def test_no_orders_arrive_while_too_many_jobs_wait(store, monkeypatch):
    monkeypatch.setattr(demo_load, "MAX_WAITING", 1)

    for _ in range(3):
        await store.run(demo_load.take_orders(1))

    [orders] = await store.run(list_queues())
    assert orders.counts[JobState.READY] == 2
