"""Permissions for bulk operations: the same as for the action on a single job."""

from dataclasses import replace

from leaseforge.core.queries.queues import list_queue_names
from leaseforge.features.bulk.model import BulkAction, BulkRequest
from leaseforge.model.states import JobState
from leaseforge.store.async_store import Store
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.queues import ALL_QUEUES
from leaseforge_auth.errors import NotPermitted

BULK_PERMISSIONS = (Permission.JOBS_WRITE, Permission.DLQ_WRITE, Permission.DELAYED_WRITE)
"""Permissions that allow some bulk operation. A user with none of them can only view operations."""

_BY_STATE = {
    (BulkAction.RETRY, JobState.DEAD): Permission.DLQ_WRITE,
    (BulkAction.REQUEUE, JobState.DEAD): Permission.DLQ_WRITE,
    (BulkAction.DELETE, JobState.DEAD): Permission.DLQ_WRITE,
    (BulkAction.CANCEL, JobState.SCHEDULED): Permission.DELAYED_WRITE,
    (BulkAction.CANCEL, JobState.RETRYING): Permission.DELAYED_WRITE,
}
"""Permissions that allow an action on jobs in one state. `jobs:write` allows it in every state."""


def accepted_permissions(request: BulkRequest) -> set[Permission]:
    """Returns the permissions that allow the action on all selected jobs. One of them is enough."""
    if request.action is BulkAction.PROMOTE:
        return {Permission.DELAYED_WRITE}
    if request.action is BulkAction.RESTORE and request.query.values("was") == (JobState.DEAD,):
        return {Permission.JOBS_WRITE, Permission.DLQ_WRITE}
    accepted = set(BULK_PERMISSIONS)
    for state in request.states:
        accepted &= {Permission.JOBS_WRITE, _BY_STATE.get((request.action, state))}
    return accepted


def can_run(identity: Identity, request: BulkRequest) -> bool:
    """Returns whether the caller may create this operation."""
    return not identity.permissions.isdisjoint(accepted_permissions(request))


async def limit_request(store: Store, identity: Identity, request: BulkRequest) -> BulkRequest:
    """Limits a new operation to the caller's queues, also if another user runs it. Raises QueueNotPermitted."""
    query = request.query
    if identity.queues is not None and not query.values("queue"):
        own = [name for name in await store.run(list_queue_names()) if identity.has_queue(name)]
        query = query.narrow(queue=own or None)
    identity.require_queues(*query.values("queue") or [ALL_QUEUES])
    return limit_restore(identity, replace(request, query=query))


def limit_restore(identity: Identity, request: BulkRequest) -> BulkRequest:
    """Limits a restore to jobs that were dead, if the caller may delete only those."""
    is_limited = identity.can(Permission.DLQ_WRITE) and not identity.can(Permission.JOBS_WRITE)
    if is_limited and request.action is BulkAction.RESTORE:
        return replace(request, query=request.query.narrow(was=JobState.DEAD))
    return request


def check_bulk_permission(identity: Identity, request: BulkRequest) -> None:
    """Raises NotPermitted if the caller lacks a permission for this operation."""
    if identity.permissions.isdisjoint(accepted_permissions(request)):
        raise NotPermitted(" or ".join(sorted(accepted_permissions(request))))
