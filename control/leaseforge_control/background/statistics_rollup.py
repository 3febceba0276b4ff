"""Rolls up the statistics of all queues, and trims their ended jobs. One server process at a time does it."""

import asyncio
import time
from contextlib import suppress

import structlog

from leaseforge.core.transitions.sweep.trimming import trim_all
from leaseforge.features.statistics.history import roll_up_all
from leaseforge.features.statistics.trends import record_history
from leaseforge.model.errors import LeaseforgeError
from leaseforge.observability import log_events
from leaseforge.observability.heartbeats import LoopHeartbeats
from leaseforge.store.async_store import Store

EVERY_S = 5.0
_HISTORY_EVERY_S = 30
TRIM_EVERY_S = 15
"""Workers trim their queues more often. This reaches the queues that have none."""
_INITIAL_CATCH_UP_S = 7200
"""The first roll-up covers this period."""

log = structlog.get_logger()


async def run_statistics_rollup(
    store: Store, holder: str, stop: asyncio.Event, heartbeats: LoopHeartbeats, *, every_s: float = EVERY_S
) -> None:
    """Rolls up every `every_s` seconds until `stop` is set. Catches up after a gap."""
    done_at: float | None = None
    history_at = time.monotonic() - _INITIAL_CATCH_UP_S
    trim_at = time.monotonic() + TRIM_EVERY_S
    while not stop.is_set():
        heartbeats.beat("statistics")
        started = time.monotonic()
        missed_s = _INITIAL_CATCH_UP_S if done_at is None else int(started - done_at) + 1
        try:
            if await store.run(roll_up_all(holder=holder, missed_s=missed_s)):
                done_at = started
                if started - history_at >= _HISTORY_EVERY_S:
                    await store.run(record_history(missed_s=min(int(started - history_at), _INITIAL_CATCH_UP_S)))
                    history_at = started
                if started >= trim_at and not await store.run(trim_all()):
                    trim_at = started + TRIM_EVERY_S
        except LeaseforgeError as error:
            log.warning(log_events.STATISTICS_LATE, error=str(error))
        with suppress(TimeoutError):
            await asyncio.wait_for(stop.wait(), every_s)
