"""Declares the schedules of a worker's tasks and fires due schedules. The sweeper calls it."""

import asyncio
import random
import time
from collections.abc import Callable, Sequence

import structlog

from leaseforge.features.schedules.actions import declare_schedule
from leaseforge.features.schedules.calls import due_names_call
from leaseforge.features.schedules.firing import fire_due
from leaseforge.features.schedules.model import DECLARE_EVERY
from leaseforge.model.errors import BadInput, JournalFull, ScriptFault, StoreError, StoreFull, TooManyQueues
from leaseforge.observability import log_events
from leaseforge.store.async_store import Store
from leaseforge.tasks.registry import Registry
from leaseforge_worker.monitoring.clock import Clock
from leaseforge_worker.monitoring.monitor import Monitor
from leaseforge_worker.runtime.event_loop import TIMER_TOLERANCE_S

log = structlog.get_logger()

RETRY_S = 10.0
"""Pause before the next try for a due schedule that this worker could not fire."""
_OUTAGE_RETRY_S = 2.0
_CHECK_S = 2.0
"""Longest pause between two reads of the due schedules in a queue that the worker does not serve."""
_MAX_FIRED = 100
"""Schedules to fire between two sweeps, so that they do not delay the recovery of jobs."""
_REFUSALS = (BadInput, JournalFull, ScriptFault, StoreFull, TooManyQueues)


class Scheduler:
    """An error of one schedule is logged and does not stop the others. `declare` and `fire` raise StoreError."""

    def __init__(self, store: Store, tasks: Registry, *, clock: Clock = time.monotonic) -> None:
        self._store = store
        self._clock = clock
        self._declared = {(task.queue, task.name): (task.job(), task.schedule) for task in tasks if task.schedule}
        self._declared |= {(job.queue, name): (job, when) for name, (job, when) in tasks.declared_schedules.items()}
        self.source_queues = sorted({job.queue for job, _ in tasks.declared_schedules.values()})
        """The queues of the sources' schedules. An entry of Celery's beat may send to another application."""
        self._not_stored = set(self._declared)
        self._declare_at = clock()
        self._retry_at: dict[tuple[str, str], float] = {}

    async def declare(self) -> None:
        """Stores the schedules of the tasks at the first call, and again every minute.

        If a queue cannot be reached, stores those of the others and then raises StoreUnavailable.
        """
        if self._clock() < self._declare_at:
            return
        unreachable: dict[str, StoreError] = {}
        for (queue, name), (job, when) in self._declared.items():
            if queue in unreachable:
                continue
            try:
                is_starting = (queue, name) in self._not_stored
                home = await self._store.run(declare_schedule(name, job, when, is_starting=is_starting))
                self._not_stored.discard((queue, name))
                if home != queue:
                    log.warning(log_events.SCHEDULE_MOVED, queue=queue, schedule=name, to_queue=home)
            except _REFUSALS as error:
                log.error(log_events.SCHEDULE_FAILED, queue=queue, schedule=name, error=str(error))
            except StoreError as error:
                unreachable[queue] = error
        self._declare_at = self._clock() + (_OUTAGE_RETRY_S if unreachable else DECLARE_EVERY.total_seconds())
        if unreachable:
            raise unreachable.popitem()[1]

    async def watch_other_queues(self, served: Callable[[], Sequence[str]], monitor: Monitor) -> None:
        """Fires the schedules of the `source_queues` that this worker does not sweep. Runs until it is cancelled."""
        while True:
            pauses = [_CHECK_S]
            for queue in self.source_queues:
                monitor.heartbeats.beat("schedule")
                if queue in served():
                    continue
                try:
                    pauses.append(await self._fire_due(queue))
                except StoreError as error:
                    monitor.redis_status.failed(f"schedule:{queue}", error)
                else:
                    monitor.redis_status.worked(f"schedule:{queue}")
            await asyncio.sleep(min(pauses) + TIMER_TOLERANCE_S)

    async def _fire_due(self, queue: str) -> float:
        """Fires this worker's due schedules in a queue. Returns the seconds until the next check."""
        due, next_due_ms = await self._store.run(due_names_call(queue))
        if await self.fire(queue, [name for name in due if (queue, name) in self._declared]):
            return 0.0
        return _CHECK_S if next_due_ms < 0 else next_due_ms / 1000

    async def fire(self, queue: str, due: Sequence[str]) -> bool:
        """Fires due schedules. Returns False if it tried none, so that no due time has changed."""
        self._retry_at = {key: at for key, at in self._retry_at.items() if at > self._clock()}
        names = [name for name in due if (queue, name) not in self._retry_at]
        random.shuffle(names)  # so that workers share the work instead of racing for each schedule
        for name in names[:_MAX_FIRED]:
            _, when = self._declared.get((queue, name), (None, None))
            try:
                outcome = await self._store.run(
                    fire_due(queue, name, is_declared_here=when is not None, own_times=when)
                )
            except _REFUSALS as error:
                log.error(log_events.SCHEDULE_FAILED, queue=queue, schedule=name, error=str(error))
                outcome = "ignored"
            if outcome == "ignored":
                self._retry_at[queue, name] = self._clock() + RETRY_S
                if when is not None:  # the workers of the stored version may be gone
                    self._declare_at = min(self._declare_at, self._retry_at[queue, name])
            elif outcome != "conflict":
                log.info(log_events.SCHEDULE_FIRED, queue=queue, schedule=name, outcome=outcome)
        return bool(names)
