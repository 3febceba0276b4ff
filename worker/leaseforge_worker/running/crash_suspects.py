"""Finds the job that kills its process among those that crashed with it, by running them one at a time."""

import asyncio
import random
from contextlib import suppress

from leaseforge.core.transitions.claim.leases import confirm_start_call
from leaseforge.model.errors import StoreError
from leaseforge.model.limits import MAX_RECOVERIES
from leaseforge.store.async_store import Store
from leaseforge.tasks.registry import Registry
from leaseforge_worker.jobs.job import ClaimedJob
from leaseforge_worker.jobs.outcomes import Failure
from leaseforge_worker.running.slots import Slots

LONGEST_WAIT_MS = 30 * 60_000
"""After this time a suspect runs beside the others, so that one endless job cannot stop them."""
DELAYS_MS = (5_000, 15_000)
"""A deferred job returns after a random time in this range."""
START_PAUSE_S = 1.0
"""A suspect may kill the process at once. Those that were claimed with it must be back in Redis by then."""

_REASON = "Waits for its turn: one more crash makes it dead, and a worker runs only one such job at a time."


class CrashSuspects:
    """Defers a suspect while another one runs. A suspect is a job that its next crash makes dead.

    Isolated suspects may run beside each other, because each has its own process.
    """

    def __init__(self, store: Store, slots: Slots, tasks: Registry) -> None:
        self._store = store
        self._slots = slots
        self._tasks = tasks

    def find_deferral(self, job: ClaimedJob) -> Failure | None:
        """Returns the end of a suspect's attempt if it must wait, or None if it may start."""
        claim, delay_ms = job.claim, random.randint(*DELAYS_MS)
        waited_ms = claim.ready_at_ms - (claim.deferred_at_ms or claim.ready_at_ms)
        others = (other for other in self._slots.running if other is not job and is_suspect(other))
        if waited_ms + delay_ms > LONGEST_WAIT_MS or all(self._are_isolated(job, other) for other in others):
            return None
        return Failure("deferred", _REASON, counts=False, delay_ms=delay_ms, is_deferred=True)

    async def prepare_start(self, job: ClaimedJob) -> None:
        """Returns when a crash would count against this suspect, and against no deferred one."""
        claim = job.claim
        if not self._are_isolated(job):
            await asyncio.sleep(START_PAUSE_S)
        if claim.deferred_at_ms is not None:
            with suppress(StoreError):  # then the job survives one more crash
                await self._store.run(confirm_start_call(claim.queue, claim.id, claim.token))

    def _are_isolated(self, *jobs: ClaimedJob) -> bool:
        tasks = (self._tasks.get(job.claim.type) for job in jobs)
        return all(task is not None and task.isolation is not None for task in tasks)


def is_suspect(job: ClaimedJob) -> bool:
    """Returns whether the next crash makes the job dead."""
    return job.claim.recoveries >= MAX_RECOVERIES
