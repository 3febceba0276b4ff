"""Measures the page Waits while all jobs wait at a step."""

from collections.abc import Iterator
from typing import Any

import httpx

from bench.scale.population import Population
from bench.scale.requests import Target, console_client
from leaseforge.core.transitions.claim.exchange import exchange_call
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.model.steps import StepKind, Wait
from leaseforge.model.validation import new_job
from leaseforge.store.sync_store import SyncStore

CHUNK = 100
_DAY_MS = 86_400_000
_WAITS = (
    Wait(StepKind.SLEEP, "trial", _DAY_MS),
    Wait(StepKind.SIGNAL, "courier", 2 * _DAY_MS),
    Wait(StepKind.APPROVAL, "manager", 3 * _DAY_MS, question="Ship this order?"),
)


def populate_waits(store: SyncStore, _raw: Any, population: Population) -> None:
    """Spreads the jobs over the queues, ten job types and three steps."""
    queues = population.names()
    for number in range(population.jobs // CHUNK):
        queue, wait = queues[number % len(queues)], _WAITS[number // len(queues) % len(_WAITS)]
        jobs = [new_job(f"type-{slot % 10}", queue=queue, tags=(f"order:{number}-{slot}",)) for slot in range(CHUNK)]
        store.run(enqueue_jobs(jobs))
        claim = exchange_call(queue, run_id="bench", number=2 * number + 1, lease_ms=60_000, want=CHUNK)
        settlements = [Settlement(job.id, job.token, Outcome.SUSPEND, wait=wait) for job in store.run(claim).claimed]
        store.run(
            exchange_call(
                queue, run_id="bench", number=2 * number + 2, lease_ms=60_000, want=0, settlements=settlements
            )
        )


def _paths(_client: httpx.Client, population: Population) -> Iterator[str]:
    group = f"?queue={population.names()[0]}&kind=signal&type=type-1&step=courier"
    return (f"/console/waits{query}" for query in ("", "?kind=approval", group, "?q=order:7-7"))


TARGETS = (Target(console_client, _paths),)
