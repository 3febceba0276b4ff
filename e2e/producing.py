"""What producers do in the stories."""

from collections.abc import Sequence
from typing import Any

from e2e.product import Product
from leaseforge.core.queries.jobs import get_job
from leaseforge.core.queries.queues import get_queue
from leaseforge.core.transitions.actions.queues import pause_queue
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.features.workers.queries import list_all_workers
from leaseforge.model.jobs import Job
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from tests.support import Process, eventually_sync


def enqueue(product: Product, queue: str, *, count: int = 1, type: str = "echo", **fields: Any) -> list[str]:
    """Submits jobs and returns their ids."""
    payload = fields.pop("payload", {"hello": "world"})
    jobs = [new_job(type, payload, queue=queue, created_by="checkout-api", **fields) for _ in range(count)]
    return [enqueued.id for enqueued in product.store.run(enqueue_jobs(jobs))]


def count(product: Product, queue: str, state: JobState) -> int:
    """How many jobs of the queue are in a state."""
    return product.store.run(get_queue(queue)).counts[state]


def wait_for_state(product: Product, job_id: str, *states: JobState) -> Job:
    """Waits until the job is in one of the states."""

    def arrived() -> Job | None:
        job = product.store.run(get_job(job_id))
        return job if job.state in states else None

    found = eventually_sync(arrived, within_s=30.0, every_s=0.1)
    assert found is not None
    return found


def dead_jobs(product: Product, queue: str, number: int = 1, *, message: str = "no answer") -> list[str]:
    """Jobs that failed for good with this message. A worker must serve the queue."""
    ids = enqueue(product, queue, count=number, type="fail", payload={"message": message}, max_attempts=1)
    for job_id in ids:
        wait_for_state(product, job_id, JobState.DEAD)
    return ids


def pause(product: Product, queues: Sequence[str]) -> None:
    """Pauses queues that exist."""
    for queue in queues:
        product.store.run(pause_queue(queue))


def worker_id(product: Product, worker: Process) -> str:
    """The id of a worker, once it has registered."""

    def registered() -> str | None:
        return next((one.id for one in product.store.run(list_all_workers()) if one.pid == worker.pid), None)

    found = eventually_sync(registered, within_s=30.0, every_s=0.1)
    assert found is not None
    return found
