"""Only one worker knows when a rate allows the next job. The queue must not pause when that worker stops."""

from leaseforge.core.transitions.actions.queues import configure_queue
from leaseforge.model.keys import queue_key
from tests.support.raw_client import raw_client
from tests.worker.workers import ended, enqueue, many


async def test_stopped_worker_wakes_another_for_the_next_job_of_a_rate(store, redis_url, crew):
    await store.run(configure_queue("default", {"rate": 2}))
    worker = crew.worker(lease_s=10)
    first, *_ = await enqueue(store, *many("work", 100, {"ms": 0}))
    await ended(store, first)

    worker.end()

    with raw_client(redis_url) as client:
        assert client.exists(queue_key("default", "wake"))
