"""Client methods for queues."""

from datetime import datetime
from typing import Any, Unpack

from leaseforge.client.acknowledged import AcknowledgedJobs
from leaseforge.client.methods import operation
from leaseforge.client.plans import LimitChanges, or_random
from leaseforge.core.queries.held_keys import HeldKey, list_held_keys
from leaseforge.core.queries.queues import QueueInfo, get_queue, list_queues
from leaseforge.core.transitions.actions import jobs as job_actions
from leaseforge.core.transitions.actions import queues as queue_actions
from leaseforge.features.search.composition import Composition, get_composition
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.job_request import to_ms
from leaseforge.model.queue_limits import LIMIT_BOUNDS
from leaseforge.model.states import JobState
from leaseforge.model.validation import check_action_id
from leaseforge.store.call import Plan
from leaseforge.tasks.current import current_context


class QueueOperations:
    """Reads and changes queues."""

    _acknowledged: AcknowledgedJobs

    @operation
    def queue(self, queue: str, /) -> Plan[QueueInfo]:
        """Returns a queue's limits and its number of jobs in each state."""
        return get_queue(queue)

    @operation
    def queues(self) -> Plan[list[QueueInfo]]:
        """Returns all queues, sorted by name."""
        return list_queues()

    @operation
    def composition(self, queue: str, state: JobState | str = JobState.READY, /) -> Plan[Composition]:
        """Returns the most frequent types, tags, keys, creators and priorities of a queue's jobs in one state."""
        if state not in list(JobState):
            raise BadInput([FieldProblem("state", f"must be one of {', '.join(JobState)}")])
        return get_composition(queue, JobState(state))

    @operation
    def held_keys(self, queue: str, /, *, offset: int = 0, limit: int = 50) -> Plan[list[HeldKey]]:
        """Returns the keys whose jobs are held by a pause or a limit, the key with the most jobs first."""
        page = yield from list_held_keys(queue, offset=offset, limit=limit)
        return list(page.items)

    @operation
    def pause(
        self, queue: str, /, *, key: str | None = None, until: datetime | None = None, reason: str = ""
    ) -> Plan[None]:
        """Pauses a queue, or its present and future jobs with `key`, until a time if given. Running jobs continue.

        The console shows the `reason`. Inside a job, it never shortens an existing pause.
        """
        # A task that backs off for a minute must not end the pause of an operator.
        is_in_job = current_context(required=False) is not None
        yield from queue_actions.pause_queue(queue, key=key, until=until, reason=reason, may_shorten=not is_in_job)

    @operation
    def resume(self, queue: str, /, *, key: str | None = None) -> Plan[None]:
        """Ends the pause of a queue, or of one `key`. Resuming the queue leaves its keys paused."""
        yield from queue_actions.resume_queue(queue, key=key)

    @operation
    def set_limits(self, queue: str, /, **limits: Unpack[LimitChanges]) -> Plan[None]:
        """Changes the given limits of a queue, for all workers together. None resets a limit.

        Setting a rate keeps the debt of earlier jobs. Removing the rate ends it.
        """
        names = LimitChanges.__annotations__
        if unknown := [name for name in limits if name not in names]:
            raise BadInput([FieldProblem(name, f"is not a limit: use {', '.join(names)}") for name in unknown])
        changes: dict[str, Any] = dict(limits)
        durations = {"keep_for": "keep_ms", "dead_keep_for": "dead_keep_ms", "stuck_after": "stuck_after_ms"}
        for name, stored_name in durations.items():
            if name in changes:
                ms = changes[stored_name] = to_ms(changes.pop(name), name)
                low, high = LIMIT_BOUNDS[stored_name]
                if ms is not None and not low <= ms <= high:
                    raise BadInput([FieldProblem(name, f"must be from {low // 1000:,} to {high // 1000:,} seconds")])
        yield from queue_actions.configure_queue(queue, changes)

    @operation
    def purge(self, queue: str, /, *, erase: bool = False, action_id: str | None = None) -> Plan[int]:
        """Deletes the jobs of a queue that are ready or held now, and returns their number."""
        self._acknowledged.forget_queues(queue)
        info = yield from get_queue(queue)
        options = _purge_options(action_id, erase=erase)
        purged = yield from queue_actions.purge_queue(
            queue, sequence=info.sequence, as_of_ms=info.as_of_ms, options=options
        )
        return purged.removed

    @operation
    def purge_dead(self, queue: str, /, *, erase: bool = False, action_id: str | None = None) -> Plan[int]:
        """Deletes the jobs of a queue that are dead now, and returns their number."""
        info = yield from get_queue(queue)
        options = _purge_options(action_id, erase=erase)
        purged = yield from queue_actions.purge_dead_jobs(queue, before_ms=info.as_of_ms + 1, options=options)
        return purged.removed


def _purge_options(action_id: str | None, *, erase: bool) -> job_actions.DeleteOptions:
    action_id = or_random(action_id)
    check_action_id(action_id)
    return job_actions.DeleteOptions(action_id, erase=erase)
