"""Declares the schedules of a worker's tasks and fires due schedules. The sweeper calls it."""

import random
import time
from collections.abc import Iterable, Sequence

import structlog

from leaseforge.errors import BadInput, JournalFull, ScriptFault, StoreFull, TooManyQueues
from leaseforge.observability import log_events
from leaseforge.schedules.actions import declare_schedule
from leaseforge.schedules.firing import fire_due
from leaseforge.schedules.model import DECLARE_EVERY
from leaseforge.store.async_store import Store
from leaseforge.tasks import AnyTask
from leaseforge_worker.running.job import Clock

log = structlog.get_logger()

RETRY_S = 10.0
"""Pause before the next try for a due schedule that this worker could not fire."""
_MAX_FIRED = 100
"""Schedules to fire between two sweeps, so that they do not delay the recovery of jobs."""
_REFUSALS = (BadInput, JournalFull, ScriptFault, StoreFull, TooManyQueues)


class Scheduler:
    """An error of one schedule is logged and does not stop the others. Both methods raise StoreUnavailable."""

    def __init__(self, store: Store, tasks: Iterable[AnyTask], *, clock: Clock = time.monotonic) -> None:
        self._store = store
        self._clock = clock
        self._declared = {(task.queue, task.name): (task.job(), task.schedule) for task in tasks if task.schedule}
        self._not_stored = set(self._declared)
        self._declare_at = clock()
        self._retry_at: dict[tuple[str, str], float] = {}

    async def declare(self) -> None:
        """Stores the schedules of the tasks at the first call, and again every minute."""
        if self._clock() < self._declare_at:
            return
        for (queue, name), (job, when) in self._declared.items():
            try:
                await self._store.run(declare_schedule(name, job, when, is_starting=(queue, name) in self._not_stored))
                self._not_stored.discard((queue, name))
            except _REFUSALS as error:
                log.error(log_events.SCHEDULE_FAILED, queue=queue, schedule=name, error=str(error))
        self._declare_at = self._clock() + DECLARE_EVERY.total_seconds()

    async def fire(self, queue: str, due: Sequence[str]) -> bool:
        """Fires due schedules. Returns False if it tried none, so that no due time has changed."""
        self._retry_at = {key: at for key, at in self._retry_at.items() if at > self._clock()}
        names = [name for name in due if (queue, name) not in self._retry_at]
        random.shuffle(names)  # so that workers share the work instead of racing for each schedule
        for name in names[:_MAX_FIRED]:
            try:
                outcome = await self._store.run(fire_due(queue, name, is_declared_here=(queue, name) in self._declared))
            except _REFUSALS as error:
                log.error(log_events.SCHEDULE_FAILED, queue=queue, schedule=name, error=str(error))
                outcome = "ignored"
            if outcome == "ignored":
                self._retry_at[queue, name] = self._clock() + RETRY_S
            elif outcome != "conflict":
                log.info(log_events.SCHEDULE_FIRED, queue=queue, schedule=name, outcome=outcome)
        return bool(names)
