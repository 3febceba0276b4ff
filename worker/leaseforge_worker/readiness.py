"""Decides what the probes of a worker report."""

from collections.abc import Sequence

from leaseforge.features.workers.model import WorkerState
from leaseforge.observability.health_server import Health
from leaseforge_worker.claiming.wait import WAIT_S
from leaseforge_worker.monitoring.monitor import Monitor
from leaseforge_worker.running.slots import Slots

_SILENCE_S = WAIT_S + 8.0
"""A worker with a free slot that got no answer for this long is not ready. It calls Redis every WAIT_S, and a call may
take 5 s."""


class Readiness:
    """Decides whether the worker is ready. Callable from any thread, also while the event loop is blocked.

    A worker accepts work if it is not quiet or draining, and its last claim or wait for work was answered within 10 s
    or no slot is free. Empty and paused queues do not matter. A worker whose event loop is blocked is not ready.
    """

    def __init__(self, monitor: Monitor, *, lease_s: float) -> None:
        self._redis_status = monitor.redis_status
        self._metrics = monitor.metrics
        self._heartbeats = monitor.heartbeats
        self._lease_s = lease_s
        self._found_none = False

    @property
    def is_claiming(self) -> bool:
        """True if Redis has answered a first claim, or if no queue exists yet."""
        return self._found_none or "claim" in self._metrics.calls

    def found(self, queues: Sequence[str]) -> None:
        """Notes the queues that exist. Without any queue the worker is ready, too."""
        self._found_none = self._found_none or not queues

    def after_sweep(self, slots: Slots) -> None:
        """Called after each sweep. A full worker needs no claims, so this counts as an answered one."""
        if not slots.has_free_slot():
            self._redis_status.claim_answered()

    def health(self, state: WorkerState, slots: Slots | None) -> Health:
        """The state that probes report. `slots` is None before the start and while the event loop is blocked."""
        redis_ok = not self._redis_status.degraded and self._redis_status.since_contact_s < max(
            _SILENCE_S, self._lease_s
        )
        takes_work = slots is not None and state is WorkerState.RUNNING and self._is_answered(slots)
        return Health(redis_ok=redis_ok, accepts_work=takes_work)

    def _is_answered(self, slots: Slots) -> bool:
        """Returns whether claims are answered, or none are needed."""
        if not slots.queues:  # it serves all queues, and there are none yet
            return self._heartbeats.ages_s().get("discovery", 0.0) < _SILENCE_S
        return not slots.has_free_slot() or self._redis_status.since_claim_s < _SILENCE_S
