"""The application: enqueues the same mix each second until SIGTERM. With a number, it enqueues one flood instead."""

import itertools
import signal
import sys
import threading
import time

from e2e.bad_day import tasks
from e2e.bad_day.ledger import JobName, write_note
from leaseforge import Client, JobState, LeaseforgeError

BACKLOG = 3000


def enqueue(client: Client, task, queue: str, count: int = 1, **options: object) -> None:
    names = [JobName(task.name, queue, options.get("key", ""), time.time_ns()) for _ in range(count)]
    outcome = "enqueued"
    try:
        client.enqueue_many(task.using(queue=queue, **options).job(name) for name in names)
    except LeaseforgeError as error:
        print(repr(error))
        outcome = "refused"
    for name in names:
        write_note(outcome, name)


def enqueue_mix(client: Client, second: int) -> None:
    for queue in tasks.QUEUES:
        enqueue(client, tasks.plain, queue)
        enqueue(client, tasks.workflow, queue)
        enqueue(client, tasks.limited, queue, 6, key=f"customer {second % 10}", key_limit=tasks.KEY_LIMIT)
        enqueue(client, tasks.ordered, queue, 3, key=f"account {second % 5}", ordered=True)
    enqueue(client, tasks.charge, "billing", 25, key=f"shop {second % 5}")
    enqueue(client, tasks.checkout, "billing", key="checkouts")
    enqueue(client, tasks.payout, "billing", key=f"seller {second % 3}", ordered=True)
    enqueue(client, tasks.render, "reports", 2, key="documents")
    if client.queue("reports").counts[JobState.READY] < BACKLOG:
        enqueue(client, tasks.backlog, "reports", 500, key="backlog")


def main() -> None:
    stopped = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopped.set())
    print("started")
    with Client() as client:
        if sys.argv[1:]:
            for queue in ("billing", "reports") * (int(sys.argv[1]) // 1000):
                enqueue(client, tasks.flood, queue, 500, key="flood", key_limit=tasks.KEY_LIMIT)
                # Keys take turns, and the flood counts as ready. A shorter backlog would run out unnoticed.
                if queue == "reports":
                    enqueue(client, tasks.backlog, queue, 500, key="backlog")
            return
        started = time.monotonic()
        for second in itertools.count():
            if stopped.wait(started + second - time.monotonic()):
                return
            enqueue_mix(client, second)


if __name__ == "__main__":
    main()
