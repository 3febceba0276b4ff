"""The incident for queues that dropped something for lack of memory."""

import pytest

from leaseforge.core.transitions.sweep.trimming import Dropped
from leaseforge_control.incidents.memory import check_dropped
from leaseforge_control.incidents.model import Signals
from leaseforge_control.incidents.store import list_open
from tests.api.support import evaluate_incidents, roll_up_now
from tests.support.live_queue import LiveQueue
from tests.support.memory import write_log


@pytest.mark.parametrize(
    ("dropped", "losses"),
    [
        (Dropped(3, 0), "earlier attempts, log lines or tracebacks"),
        (Dropped(0, 1), "1 completed job"),
        (Dropped(3, 1200), "earlier attempts, log lines or tracebacks, and 1,200 completed jobs"),
    ],
)
def test_the_incident_says_what_was_dropped(dropped, losses):
    [incident] = check_dropped(Signals(dropped={"mail": dropped}))

    advice = "Raise maxmemory, delete unneeded jobs, or lower keep_result in your tasks."
    assert incident.cause == f"In the last hour, it dropped {losses}. {advice}"


async def test_the_incident_closes_an_hour_after_the_last_loss(store, redis_url, redis_client):
    async def find_queues():
        records = await store.run(list_open())
        return [record.incident.queue for record in records if record.incident.kind == "memory_short"]

    with LiveQueue(redis_url, "mail") as queue:
        queue.add()
        claim = queue.claim_one()
        redis_client.config_set("maxmemory", 1)
        try:
            write_log(queue, claim, "sending")
        finally:
            redis_client.config_set("maxmemory", 0)
    await roll_up_now(store, redis_client, "mail")
    await evaluate_incidents(store)
    assert await find_queues() == ["mail"]

    redis_client.delete(*redis_client.keys("lf:*stats:*"))
    for after_s in (0, 3600):
        await evaluate_incidents(store, after_s=after_s)
    assert await find_queues() == []
