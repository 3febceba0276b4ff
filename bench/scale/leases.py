"""Measures the list of leases while every slot of every worker runs a job."""

import time
from collections.abc import Iterator
from typing import Any

import httpx

from bench.scale.population import Population, register_busy_worker
from bench.scale.requests import Target, api_client, console_client
from leaseforge.core.transitions.claim.exchange import exchange_call
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.features.statistics.history import DAY_S
from leaseforge.model.keys import queue_key
from leaseforge.model.validation import new_job
from leaseforge.store.sync_store import SyncStore

TYPES = 40


def populate_leases(store: SyncStore, raw: Any, population: Population) -> None:
    """Spreads the jobs over the workers, and gives each job type a week of run times."""
    queues, share = population.names(), population.jobs // population.workers
    for number in range(population.workers):
        queue = queues[number % len(queues)]
        jobs = [new_job(f"type-{slot % TYPES}", queue=queue, tags=(f"order:{number}{slot}",)) for slot in range(share)]
        store.run(enqueue_jobs(jobs))
        for call, left in enumerate(range(share, 0, -100), 1):
            run_id = f"host-{number:03}"
            store.run(exchange_call(queue, run_id=run_id, number=call, lease_ms=3_600_000, want=min(left, 100)))
        register_busy_worker(store, number, queues)
    today = int(time.time()) // DAY_S
    run_times = {f"run:{size}:type-{kind}": 100 for size in range(36, 44) for kind in range(TYPES)}
    for queue in queues:
        for day in range(today - 7, today + 1):
            raw.hset(queue_key(queue, f"stats:{DAY_S}:{day}"), mapping=run_times)


def _console_paths(_client: httpx.Client, population: Population) -> Iterator[str]:
    queries = ("", f"?queue={population.names()[0]}", "?type=type-1", "?worker=host-001", "?offset=400")
    return (f"/console/leases{query}" for query in queries)


TARGETS = (Target(console_client, _console_paths), Target(api_client, lambda *_: iter(["/api/leases?limit=100"])))
