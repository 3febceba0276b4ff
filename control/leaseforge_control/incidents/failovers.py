"""Finds out what a failover or a restart of Redis lost, by comparing it with earlier samples.

The samples stay in memory, because a failover would lose them together with the writes.
"""

import asyncio
from collections import deque
from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, datetime

from leaseforge.core.queries.queues import get_queues, list_queue_names
from leaseforge.model.errors import LeaseforgeError
from leaseforge.store.async_store import Store
from leaseforge.store.retry import CLIENT_ERRORS, to_store_error
from leaseforge.store.server_report import Promotion, Replication, read_replication
from leaseforge_control.incidents.model import FailoverLoss, RestartLoss

MIN_INTERVAL_S = 1.0
MAX_INTERVAL_S = 10.0
QUEUES_PER_S = 50
MAX_SAMPLES = 600


class FailoverWatcher:
    """Samples the replication offset of each primary and the number of jobs ever enqueued in each queue."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._lock = asyncio.Lock()
        self._offsets: deque[tuple[datetime, Mapping[str, int]]] = deque(maxlen=MAX_SAMPLES)
        self._enqueued: Mapping[str, int | None] = {}
        self._losses: dict[str, FailoverLoss | None] = {}
        self._run_ids: set[str] = set()
        self.restart_loss: RestartLoss | None = None
        """The last restart that lost jobs."""

    async def run(self) -> None:
        """Samples until it is cancelled."""
        while True:
            interval_s = MIN_INTERVAL_S
            with suppress(LeaseforgeError):  # expected during a failover
                is_replicated = await self.sample()
                interval_s = len(self._enqueued) / QUEUES_PER_S if is_replicated else MAX_INTERVAL_S
            await asyncio.sleep(min(max(interval_s, MIN_INTERVAL_S), MAX_INTERVAL_S))

    async def find_loss(self, promotion_id: str) -> FailoverLoss | None:
        """Returns None if this process has no sample of the old primary."""
        if promotion_id not in self._losses:
            await self.sample()
        return self._losses.get(promotion_id)

    async def sample(self) -> bool:
        """Takes one sample. Returns False if Redis does not use replication."""
        async with self._lock:
            at = datetime.now(UTC)
            primaries, run_ids = await self._read_primaries(), await self._read_run_ids()
            self._offsets.append((at, {primary.id: primary.offset for primary in primaries}))
            # A cluster can lose the name of a queue and keep its jobs.
            names = {*self._enqueued, *await self._store.run(list_queue_names())}
            queues = await self._store.run(get_queues(names))
            enqueued = {queue.name: None if queue.error else queue.totals.get("enqueued", 0) for queue in queues}
            missing = {
                name: before - after
                for name, before in self._enqueued.items()
                if before and (after := enqueued.get(name, 0)) is not None and after < before
            }
            if missing:  # the failover may have happened between the two reads
                primaries = await self._read_primaries()
                has_failed_over = any(each.promotion and each.promotion.id not in self._losses for each in primaries)
                if not has_failed_over and await self._read_run_ids() != self._run_ids:
                    self.restart_loss = RestartLoss(at, tuple(sorted(missing)), is_empty=not any(enqueued.values()))
            self._losses = {
                promotion.id: self._losses.get(promotion.id) or self._compare(promotion, missing)
                for primary in primaries
                if (promotion := primary.promotion)
            }
            self._enqueued, self._run_ids = enqueued, run_ids
            return bool(primaries)

    async def _read_run_ids(self) -> set[str]:
        """Redis chooses a new id at each start."""
        try:
            replies = [await send("INFO", "server") for send in (await self._store.primaries()).values()]
        except CLIENT_ERRORS as error:
            raise to_store_error(error) from error
        return {str(reply.get("run_id")) for reply in replies if isinstance(reply, Mapping)}

    async def _read_primaries(self) -> list[Replication]:
        return [state for ask in (await self._store.primaries()).values() if (state := await read_replication(ask))]

    def _compare(self, promotion: Promotion, missing: Mapping[str, int]) -> FailoverLoss | None:
        samples = [
            (at, offsets[promotion.former_id]) for at, offsets in self._offsets if promotion.former_id in offsets
        ]
        if not samples:
            return None
        checked_until, last_offset = samples[-1]
        safe_until = max((at for at, offset in samples if offset <= promotion.offset), default=None)
        return FailoverLoss(safe_until, checked_until, bool(missing) or last_offset > promotion.offset, missing)
