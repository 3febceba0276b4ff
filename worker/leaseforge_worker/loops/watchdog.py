"""Watches the event loop from a thread, because no timeout fires while an `async def` task blocks the loop."""

import asyncio
import threading
from collections.abc import Callable, Collection

from leaseforge_worker.jobs.job import ClaimedJob, Stop
from leaseforge_worker.running import stopping
from leaseforge_worker.runtime.event_loop import in_event_loop

TICK_S = 1.0
BLOCKED_S = 10.0
"""A worker whose event loop stands still for this long is not ready."""


class Watchdog:
    """Interrupts a task that blocks the event loop although it must stop. Create it on the event loop.

    Calls `frozen` if the loop stays blocked for `stop_timeout_s` after that task had to stop, or beyond the drain time.
    Calls `beat` with each tick, with True if the loop works. Times are counted in ticks, so that a suspended process
    does not count as blocked.
    """

    def __init__(
        self,
        *,
        stopper: stopping.Stopper,
        running: Collection[ClaimedJob],
        stop_timeout_s: float,
        is_drain_over: Callable[[], bool],
        frozen: Callable[[list[ClaimedJob]], None],
        beat: Callable[[bool], None],
    ) -> None:
        self._stopper = stopper
        self._running = running
        self._stop_timeout_s = stop_timeout_s
        self._is_drain_over = is_drain_over
        self._frozen = frozen
        self._beat = beat
        self._loop = asyncio.get_running_loop()
        self._answered = threading.Event()
        self._ping = in_event_loop(self._answered.set)
        self._stopped = threading.Event()
        self._blocked_s = 0.0
        self._overdue_s = 0.0

    @property
    def is_blocked(self) -> bool:
        """True if the event loop has stood still for 10 s."""
        return self._blocked_s >= BLOCKED_S

    def start(self) -> None:
        """Starts the thread."""
        self._answered.set()
        threading.Thread(target=self._run, name="watchdog", daemon=True).start()

    def stop(self) -> None:
        """Ends the thread."""
        self._stopped.set()

    def _run(self) -> None:
        while not self._stopped.wait(TICK_S):
            if self._answered.is_set():
                self._answered.clear()
                self._blocked_s = self._overdue_s = 0.0
                self._ping()
            else:
                self._blocked_s += TICK_S
                self._unblock()
            self._beat(not self.is_blocked)

    def _unblock(self) -> None:
        current = asyncio.current_task(self._loop)
        coroutines = [job for job in list(self._running) if job.task is not None]
        blocker = next((job for job in coroutines if job.task is current), None)
        suspects = coroutines if blocker is None else [blocker]  # a sub-task may belong to any of them
        is_drain_over = self._is_drain_over()
        if not is_drain_over and not (suspects and all(map(self._stopper.reason_to_interrupt, suspects))):
            self._overdue_s = 0.0
            return
        self._overdue_s += TICK_S
        if blocker is not None and (is_drain_over or self._overdue_s >= stopping.GRACE_S):
            self._stopper.interrupt_event_loop(blocker, self._stopper.reason_to_interrupt(blocker) or Stop.RELEASED)
        if self._overdue_s > (TICK_S if is_drain_over else max(self._stop_timeout_s, stopping.GRACE_S)):
            self._frozen(suspects)
