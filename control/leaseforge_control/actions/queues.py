"""Actions on a queue: pause, resume, change settings, forgive a debt, purge."""

import uuid
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from leaseforge.core.queries.queues import QueueLimits, get_queue, list_queues
from leaseforge.core.transitions.actions import jobs as job_actions
from leaseforge.core.transitions.actions import queues as queue_actions
from leaseforge.core.transitions.actions.mark_error_known import mark_error_known
from leaseforge.model.errors import QueueNotFound
from leaseforge.model.states import JobState, ResultCode
from leaseforge.observability import log_events
from leaseforge_auth.access.queues import ALL_QUEUES
from leaseforge_control.actions.context import ActionContext


@dataclass(frozen=True, slots=True)
class PurgeResult:
    """The number of deleted jobs. The query `operation:<operation>` finds the restorable ones."""

    removed: int
    restorable: int
    operation: str


async def pause_queue(context: ActionContext, name: str, until: datetime | None = None, key: str | None = None) -> bool:
    """Pauses the queue or one key; running jobs continue. Returns False if an earlier pause stays as it is."""
    context.authorize(name)
    user, reason = context.identity.username, context.reason
    result = await context.store.run(queue_actions.pause_queue(name, key=key, until=until, user=user, reason=reason))
    if until:
        context.note(until=until.isoformat())
    _finish_with_key(context, log_events.QUEUE_PAUSED, name, key)
    return result is not ResultCode.ALREADY_DONE


async def resume_queue(context: ActionContext, name: str, key: str | None = None) -> bool:
    """Ends the pause of the queue or of one key. Returns False if it was not paused."""
    context.authorize(name)
    result = await context.store.run(queue_actions.resume_queue(name, key=key))
    _finish_with_key(context, log_events.QUEUE_RESUMED, name, key)
    return result is not ResultCode.ALREADY_DONE


async def forgive_debt(context: ActionContext, name: str, key: str | None = None) -> bool:
    """Ends the wait that a job's cost has caused for the queue or for one key. Returns False if there was none."""
    context.authorize(name)
    result = await context.store.run(queue_actions.forgive_debt(name, key=key))
    _finish_with_key(context, log_events.QUEUE_DEBT_FORGIVEN, name, key)
    return result is not ResultCode.ALREADY_DONE


async def mark_error_group(context: ActionContext, queue: str, group: str, *, known: bool) -> None:
    """Marks an error group as known, or removes the mark. Raises ErrorGroupNotFound."""
    context.authorize(queue)
    await context.store.run(mark_error_known(queue, group, known=known))
    context.note(queue=queue, group=group, known=known)
    context.finish(log_events.ERROR_GROUP_MARKED, queue=queue, group=group, known=known)


async def configure_queue(context: ActionContext, name: str, changes: Mapping[str, int | float | None]) -> None:
    """Changes the given settings of the queue, and creates it if needed. Raises BadInput and TooManyQueues."""
    context.authorize(name)
    try:
        limits = (await context.store.run(get_queue(name))).limits
    except QueueNotFound:
        limits = QueueLimits()
    await context.store.run(queue_actions.configure_queue(name, changes))
    context.note(before={setting: getattr(limits, setting) for setting in changes}, after=changes)
    context.finish(log_events.QUEUE_CONFIGURED, queue=name, changes=changes)


async def purge_queue(
    context: ActionContext,
    name: str,
    *,
    sequence: int,
    as_of_ms: int,
    erase: bool = False,
    idempotency_key: str | None = None,
) -> PurgeResult:
    """Deletes the ready and held jobs that existed at `sequence` and `as_of_ms`."""
    context.authorize(name)
    if idempotency_key:
        sequence, as_of_ms = await _pin_cutoff(context, idempotency_key, f"ready {name}", sequence, as_of_ms)
    options = _start_purge(context, f"ready {name} {sequence} {as_of_ms}", erase=erase)
    purged = await context.store.run(
        queue_actions.purge_queue(name, sequence=sequence, as_of_ms=as_of_ms, options=options)
    )
    context.note(removed=purged.removed)
    context.finish(log_events.QUEUE_PURGED, queue=name, removed=purged.removed)
    return PurgeResult(purged.removed, purged.restorable, options.action_id)


async def purge_dead_jobs(
    context: ActionContext,
    queue: str | None,
    *,
    before_ms: int | None = None,
    erase: bool = False,
    idempotency_key: str | None = None,
) -> PurgeResult:
    """Deletes jobs that died before `before_ms` (default: now), of one queue or of all."""
    target = ALL_QUEUES if queue is None else queue
    context.set_target(target)
    context.authorize(target)
    infos = await context.store.run(list_queues()) if queue is None else [await context.store.run(get_queue(queue))]
    if idempotency_key:
        cutoff_ms = max((info.as_of_ms for info in infos), default=0) + 1
        if before_ms is not None:
            cutoff_ms = min(cutoff_ms, before_ms)
        (before_ms,) = await _pin_cutoff(context, idempotency_key, f"dead {queue}", cutoff_ms)
    options = _start_purge(context, f"dead {queue} {before_ms or uuid.uuid4()}", erase=erase)
    removed = restorable = 0
    context.note(queue=queue, removed=removed)
    for info in infos:
        if info.counts[JobState.DEAD] or (before_ms and info.totals.get("purged")):  # a repeat may find none left
            # A time in the future would also delete jobs that die during the purge, which might then never end.
            now_ms = info.as_of_ms + 1
            until_ms = now_ms if before_ms is None else min(now_ms, before_ms)
            purged = await context.store.run(
                queue_actions.purge_dead_jobs(info.name, before_ms=until_ms, options=options)
            )
            removed += purged.removed
            restorable += purged.restorable
            context.note(queue=queue, removed=removed)
    context.finish(log_events.DEAD_PURGED, queue=queue, removed=removed)
    return PurgeResult(removed, restorable, options.action_id)


def _finish_with_key(context: ActionContext, event: str, queue: str, key: str | None) -> None:
    fields: dict[str, Any] = {} if key is None else {"key": key}
    context.note(**fields)
    context.finish(event, queue=queue, **fields)


async def _pin_cutoff(context: ActionContext, idempotency_key: str, selection: str, *cutoff: int) -> list[int]:
    """Returns the cutoff of the first purge with this key. The key counts only for its caller and its selection."""
    request = uuid.uuid5(uuid.NAMESPACE_OID, f"{context.identity.creator}\0{selection}\0{idempotency_key}")
    return await context.store.run(queue_actions.pin_purge_call(request.hex, cutoff))


def _start_purge(context: ActionContext, selection: str, *, erase: bool) -> job_actions.DeleteOptions:
    """Notes the id of a purge in the audit entry. A repeated request gets the same id, so one undo covers both."""
    action_id = uuid.uuid5(uuid.NAMESPACE_OID, selection).hex
    if erase:
        context.note(erase=True)
    else:
        context.note(undo=f"operation:{action_id}")
    return job_actions.DeleteOptions(action_id, context.identity.username, erase)
