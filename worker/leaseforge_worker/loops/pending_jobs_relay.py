"""Sends the jobs that a crash or an outage has left in the program's databases."""

import asyncio
import threading

import structlog

from leaseforge.observability import log_events
from leaseforge.store.sync_store import SyncStore
from leaseforge.tasks.frameworks import list_frameworks
from leaseforge.transactions.sender import RELAY_EVERY_S, Relay, Target
from leaseforge_worker.monitoring.metrics import WorkerMetrics

log = structlog.get_logger()


class PendingJobsRelay:
    """Reads each database in a thread, so that one that hangs delays neither the others nor the worker's exit."""

    def __init__(self, store: SyncStore, metrics: WorkerMetrics) -> None:
        self._target = Target(str(store.address), store.run, metrics.types)
        self._metrics = metrics
        self._threads: dict[int, threading.Thread] = {}
        self._unreadable: set[int] = set()

    async def run(self) -> None:
        """Runs until it is cancelled. It has no heartbeat, because a slow database must not restart the worker."""
        while True:
            await asyncio.sleep(RELAY_EVERY_S)
            relays = [each for framework in list_frameworks() for each in framework.list_relays()]
            for number, (database, relay) in enumerate(relays):
                if number not in self._threads or not self._threads[number].is_alive():
                    arguments = number, database, relay
                    self._threads[number] = threading.Thread(None, self._send, "relay", arguments, daemon=True)
                    self._threads[number].start()

    def _send(self, number: int, database: str, relay: Relay) -> None:
        try:
            self._metrics.pending_since[number] = relay(self._target)
        except Exception as error:
            if number not in self._unreadable:
                self._unreadable.add(number)
                log.warning(log_events.PENDING_JOBS_UNREADABLE, database=database, error=str(error).partition("\n")[0])
        else:
            self._unreadable.discard(number)
