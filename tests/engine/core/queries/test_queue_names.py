"""How a queue becomes known, and stays known."""

from leaseforge.core.queries.queues import list_queue_names
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.model.validation import new_job
from tests.support.live_queue import LiveQueue


def enqueue(live_queue: LiveQueue, queue: str) -> None:
    live_queue.run(enqueue_job(new_job("work", queue=queue)))


def names_sent(live_queue: LiveQueue) -> int:
    """How often a queue's name was told to the server."""
    stats = live_queue.raw.info("commandstats")
    return int(stats["cmdstat_zscore"]["calls"]) if "cmdstat_zscore" in stats else 0


def test_a_known_queue_is_registered_only_once(live_queue: LiveQueue) -> None:
    enqueue(live_queue, "mail")
    before = names_sent(live_queue)

    for _ in range(5):
        enqueue(live_queue, "mail")

    assert names_sent(live_queue) == before


def test_a_queue_is_registered_again_after_data_loss(live_queue: LiveQueue) -> None:
    enqueue(live_queue, "mail")
    live_queue.raw.flushdb()

    enqueue(live_queue, "mail")

    assert live_queue.run(list_queue_names()) == ["mail"]
