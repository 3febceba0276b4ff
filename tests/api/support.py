"""Jobs brought into the states a test needs, the way a worker would."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import count
from typing import Any

import redis

from leaseforge.core.transitions.claim.exchange import exchange_call
from leaseforge.core.transitions.enqueue.calls import enqueue_job, enqueue_jobs
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.features.statistics.history import roll_up_all, roll_up_call
from leaseforge.features.workers.model import WorkerReport, WorkerState
from leaseforge.features.workers.registration import register_worker
from leaseforge.features.workers.versions import current_version
from leaseforge.model.claim import Claim
from leaseforge.model.keys import queue_key, system_key
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from leaseforge_control.background.incident_evaluator import IncidentEvaluator
from leaseforge_control.live.snapshot_cache import read_snapshot
from tests.support import eventually

RUN_ID = "tester"
NUMBERS = count(1)


async def claim_job(store: Store, queue: str = "default", *, unique_key: str | None = None) -> Claim:
    """A job of this queue that is running now."""
    await store.run(enqueue_job(new_job("echo", {"a": 1}, queue=queue, unique_key=unique_key)))
    return await claim_next(store, queue)


async def claim_next(store: Store, queue: str, lease_ms: int = 60_000) -> Claim:
    """The job of this queue that is next, running from now on."""
    exchanged = await store.run(exchange_call(queue, run_id=RUN_ID, number=next(NUMBERS), lease_ms=lease_ms, want=1))
    return exchanged.claimed[0]


async def settle(store: Store, claimed: Claim, outcome: Outcome, **settlement: object) -> None:
    """End its attempt."""
    ended = Settlement(claimed.id, claimed.token, outcome, **settlement)  # type: ignore[arg-type]
    call = exchange_call(
        claimed.queue, run_id=RUN_ID, number=next(NUMBERS), lease_ms=60_000, want=0, settlements=[ended]
    )
    await store.run(call)


async def kill_job(store: Store, queue: str = "default", *, unique_key: str | None = None) -> str:
    """The id of a job that failed for good."""
    claimed = await claim_job(store, queue, unique_key=unique_key)
    await settle(store, claimed, Outcome.FAIL, error_kind="ValueError", error_message="no such address", max_attempts=1)
    return claimed.id


async def evaluate_incidents(store: Store, *, after_s: float = 0, evaluator: IncidentEvaluator | None = None) -> None:
    """Applies the rules as if `after_s` seconds had passed. By default a newly started server does it."""
    snapshot = await read_snapshot(store)
    await (evaluator or IncidentEvaluator(store)).evaluate(
        replace(snapshot, now=snapshot.now + timedelta(seconds=after_s))
    )


async def expire_jobs(store: Store, raw: Any, queue: str, number: int) -> None:
    """Lets jobs expire, and rolls up their statistics."""
    await store.run(
        enqueue_jobs([new_job("echo", queue=queue, expires_at=datetime(2020, 1, 1, tzinfo=UTC)) for _ in range(number)])
    )
    await store.run(exchange_call(queue, run_id=RUN_ID, number=next(NUMBERS), lease_ms=60_000, want=number))
    await roll_up_now(store, raw, queue)


async def roll_up_now(store: Store, raw: Any, queue: str) -> None:
    """Adds the queue's statistics to the larger buckets without waiting 10 seconds."""
    buckets = sorted(int(key.rpartition(b":")[2]) for key in raw.keys(queue_key(queue, "stats:10:*")))
    for bucket in buckets:
        raw.rename(queue_key(queue, f"stats:10:{bucket}"), queue_key(queue, f"stats:10:{bucket - 5}"))
    raw.hset(queue_key(queue, "meta"), "rolled", buckets[0] - 5)
    await store.run(roll_up_call(queue))


async def report_worker(store: Store, worker_id: str) -> None:
    """Make a worker known."""
    await store.run(register_worker(worker_report(worker_id)))


def worker_report(worker_id: str) -> WorkerReport:
    """What a worker says of itself."""
    return WorkerReport(
        id=worker_id,
        host="here",
        pid=1,
        version=current_version(),
        queues=("default",),
        types=("echo",),
        slots=4,
        state=WorkerState.RUNNING,
        rss_bytes=1,
        started_ms=1_700_000_000_000,
        ttl_ms=60_000,
    )


async def roll_up_as_leader(store: Store, redis_client: redis.Redis) -> None:
    """Adds up the statistics of all queues. The server under test may be the leader for that, or become it."""

    async def roll_up() -> bool:
        redis_client.delete(system_key("leader:stats"))
        return await store.run(roll_up_all(holder="test"))

    await eventually(roll_up)
