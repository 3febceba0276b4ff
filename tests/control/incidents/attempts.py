"""Runs attempts of jobs without a worker."""

from leaseforge.core.queries.jobs import list_jobs
from leaseforge.core.transitions.actions.jobs import promote_job
from leaseforge.core.transitions.claim.exchange import exchange_call
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.model.keys import queue_key
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from tests.api.support import NUMBERS, RUN_ID

DOWN = {
    "outcome": Outcome.FAIL,
    "error_kind": "ConnectionError",
    "error_message": "no route to the provider",
    "delay_ms": 3_600_000,
}


async def run_jobs(store, count, outcome, *, queue="pay", type="charge", **settlement):
    """Enqueues jobs and ends their first attempt."""
    if count:
        await store.run(enqueue_jobs([new_job(type, queue=queue) for _ in range(count)]))
        await _run_ready(store, queue, outcome, settlement)


async def start_retries(store, queue="pay"):
    """Makes the jobs that wait to retry ready."""
    for job in (await store.run(list_jobs(queue, JobState.RETRYING, limit=100))).items:
        await store.run(promote_job(job.id, queue=queue, action_id=f"now-{job.rev}"))


async def run_retries(store, outcome, **settlement):
    """Ends the next attempt of the jobs that wait to retry."""
    await start_retries(store)
    await _run_ready(store, "pay", outcome, settlement)


def age_last_errors(raw):
    """Lets the errors so far be a second older. Errors in the same millisecond would have no order."""
    for group in raw.hkeys(queue_key("pay", "errors")):
        raw.hincrby(queue_key("pay", "errors"), group, -1000)


async def _run_ready(store, queue, outcome, settlement):
    def exchange(**arguments):
        return store.run(exchange_call(queue, run_id=RUN_ID, number=next(NUMBERS), lease_ms=60_000, **arguments))

    claims = (await exchange(want=200)).claimed
    ended = [Settlement(claim.id, claim.token, outcome, job_type=claim.type, **settlement) for claim in claims]
    await exchange(want=0, settlements=ended)
