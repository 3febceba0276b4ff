"""The incident that warns before dead jobs fill Redis."""

from dataclasses import replace

import pytest

from leaseforge.core.queries.queues import QueueLimits
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.validation import new_job
from leaseforge_control.incidents.dead_jobs import check_dead_jobs
from leaseforge_control.incidents.model import Signals
from tests.api.support import claim_next, evaluate_incidents, kill_job, settle
from tests.console.sample import queue
from tests.support.server_reports import HEALTHY, MEMORY

SERVER = replace(HEALTHY, memory=replace(MEMORY, limit=1000))


@pytest.mark.parametrize(
    ("dead", "limits", "sizes", "servers", "expected"),
    [
        (100_000, {}, {"mail": 199}, 1, []),
        (100_001, {}, {}, 0, ["warning"]),
        (100_001, {"dead_keep": 500_000}, {}, 1, []),
        (100_001, {"dead_keep_ms": 60_000}, {}, 1, []),
        (9, {}, {"mail": 200}, 1, ["warning"]),
        (9, {}, {"mail": 150, "shop": 50}, 1, ["warning"]),
        (9, {"dead_keep": 10}, {"mail": 500}, 1, ["critical"]),
        (10, {"dead_keep": 10}, {"mail": 500}, 1, []),
        (9, {}, {"mail": 500}, 3, ["critical"]),
        (9, {}, {"mail": 150, "shop": 100}, 3, []),
    ],
)
def test_the_incident_follows_number_and_memory(dead, limits, sizes, servers, expected):
    queues = [replace(queue("mail", dead=dead), limits=QueueLimits(**limits)), queue("shop", dead=1)]

    found = check_dead_jobs(queues, Signals(dead_bytes=sizes, servers=[SERVER] * servers))

    assert [(each.queue, "critical" if each.is_critical else "warning") for each in found] == [
        ("mail", severity) for severity in expected
    ]


async def test_a_few_large_dead_jobs_show_in_the_metric_of_the_alert(store, redis_client, client, admin):
    await kill_job(store, "shop")
    for _ in range(8):
        await store.run(enqueue_job(new_job("echo", "x" * 1_000_000, queue="mail")))
        await settle(store, await claim_next(store, "mail"), Outcome.FAIL, max_attempts=1)
    redis_client.config_set("maxmemory", 35_000_000)
    try:
        await evaluate_incidents(store)
    finally:
        redis_client.config_set("maxmemory", 0)

    metrics = (await client.get("/metrics", headers=admin)).text
    assert 'leaseforge_queue_dead_piled_up{queue="mail"} 8.0' in metrics
    assert 'leaseforge_queue_dead_piled_up{queue="shop"} 0.0' in metrics
