"""Tasks of `leaseforge.task`."""

from functools import partial
from typing import Any

from bench.features.apps.common import QUEUE, ROWS
from leaseforge import Steps, default_client, task


@task(queue=QUEUE)
def in_thread() -> None:
    """Does nothing."""


@task(queue=QUEUE, isolate=True)
def in_child() -> None:
    """Does nothing."""


@task(queue=QUEUE)
def first_job() -> None:
    """Reports its run."""
    print("first job", flush=True)


@task(queue=QUEUE)
def call_children(count: int) -> None:
    """Runs child jobs, one after another."""
    for number in range(count):
        Steps().call(f"child {number}", in_thread.job())


@task(queue=QUEUE)
def map_children(count: int) -> None:
    """Runs child jobs at the same time, and waits for their results."""
    Steps().map("children", [in_thread.job() for _ in range(count)])


@task(queue=QUEUE)
def enqueue_children(count: int) -> None:
    """Enqueues the same jobs, and does not wait."""
    default_client().enqueue_many([in_thread.job() for _ in range(count)])


@task(queue=QUEUE)
def import_rows(rows: list[Any]) -> None:
    """No worker runs it."""


@task(queue=QUEUE, key=lambda customer: customer, priority=5)
def charge(customer: str, order: int) -> None:
    """No worker runs it."""


enqueue_in_thread, enqueue_in_child, enqueue_first_job = in_thread.enqueue, in_child.enqueue, first_job.enqueue
enqueue_20_calls, enqueue_200_calls = partial(call_children.enqueue, 20), partial(call_children.enqueue, 200)
map_100, map_10000 = partial(map_children.enqueue, 100), partial(map_children.enqueue, 10_000)
enqueue_100, enqueue_10000 = partial(enqueue_children.enqueue, 100), partial(enqueue_children.enqueue, 10_000)
enqueue_rows = partial(import_rows.enqueue, ROWS)
enqueue_charge = partial(charge.enqueue, "ada", 7)
enqueue_local = in_thread.using(durability="local").enqueue
enqueue_replicated = in_thread.using(durability="replicated").enqueue


def wait_for_result() -> None:
    """Enqueues a job and waits until it has run."""
    in_thread.enqueue().result(timeout=30)


def enqueue_charge_by_name() -> None:
    """The job gets its key and its priority from the options that a worker has published."""
    default_client().enqueue("charge", {"customer": "ada", "order": 7}, queue=QUEUE)
