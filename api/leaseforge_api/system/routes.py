"""The server itself, and everything together."""

import platform
import time
from typing import Any

from litestar import Request, Router, get
from litestar.di import NamedDependency
from litestar.params import SkipValidation

from leaseforge.core.queries.queues import sum_totals
from leaseforge.features.journal.lag import read_journal_lag
from leaseforge.features.workers.model import WorkerState
from leaseforge.model.states import JobState
from leaseforge_api.dependencies import StoreDep
from leaseforge_api.settings import ServerSettings
from leaseforge_api.system.schemas import Stats, SystemHealth, Version, finding, journal_health, redis_health
from leaseforge_api.version import VERSION
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_control.live.poller import Live
from leaseforge_control.live.snapshot_cache import limit_snapshot, read_snapshot

_MAX_FINDINGS = 100


@get("/version", summary="Show the version", sync_to_thread=False, **permission(Permission.SYSTEM_READ))
def version(server_settings: NamedDependency[SkipValidation[ServerSettings]]) -> Version:
    """Versions and environment of the server."""
    return Version(VERSION, platform.python_version(), server_settings.http.environment)


@get("/stats", summary="Show statistics", **permission(Permission.SYSTEM_READ))
async def stats(store: StoreDep) -> Stats:
    """Totals over the caller's queues and all workers."""
    snapshot = await read_snapshot(store)
    infos, workers = snapshot.queues, snapshot.workers
    counts: dict[str, int] = {}
    for info in infos:
        for state, count in info.counts.items():
            counts[state] = counts.get(state, 0) + count
    live = [one for one in workers if one.state is not WorkerState.LOST]
    totals = dict(sum_totals(infos))
    return Stats(
        enqueued=totals.get("enqueued", 0),
        processing=counts.get(JobState.RUNNING, 0),
        delayed=counts.get(JobState.SCHEDULED, 0) + counts.get(JobState.RETRYING, 0),
        completed=totals.get("completed", 0),
        dead=counts.get(JobState.DEAD, 0),
        queues=len(infos),
        paused_queues=sum(info.paused for info in infos),
        counts=counts,
        totals=totals,
        workers=len(live),
        slots=sum(one.slots for one in live),
    )


@get("/health", summary="Show system health", **permission(Permission.SYSTEM_READ))
async def health(request: Request[Any, Any, Any], store: StoreDep, live: NamedDependency[Live]) -> SystemHealth:
    """State of Redis and of the Postgres journal, and current problems.

    Fails with 503 without Redis. `/health` needs no login.
    """
    started = time.perf_counter()
    await store.ping()
    latency_ms = round((time.perf_counter() - started) * 1000, 2)
    redis = redis_health(await store.infos(), latency_ms=latency_ms)
    progress = request.app.state.journal
    error = progress.error if progress is not None else ""
    journal = journal_health(await store.run(read_journal_lag()), error=error)
    snapshot = await limit_snapshot(store, await live.snapshot())
    known = {key for key, record in snapshot.incident_records.items() if record.is_known}
    found = [finding(each) for each in snapshot.incidents if each.key not in known]
    return SystemHealth("degraded" if found else "ok", redis, journal, found[:_MAX_FINDINGS], len(found))


system_router = Router("/system", route_handlers=[version, stats, health], tags=["system"])
