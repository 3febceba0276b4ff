"""Permissions for bulk operations: the same as for the action on a single job."""

from dataclasses import replace

from leaseforge.bulk.model import BulkAction, BulkRequest
from leaseforge.jobs import JobState
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.errors import NotPermitted

BULK_PERMISSIONS = (Permission.JOBS_WRITE, Permission.DLQ_WRITE, Permission.DELAYED_WRITE)
"""Permissions that allow some bulk operation. A user with none of them can only view operations."""


def permissions_for(request: BulkRequest) -> set[Permission]:
    """Returns the permissions that the requested action needs, by the states of the selected jobs."""
    if request.action is BulkAction.PROMOTE:
        return {Permission.DELAYED_WRITE}
    if request.action is BulkAction.RESTORE and request.query.values("was") == (JobState.DEAD,):
        return {Permission.DLQ_WRITE}
    states = request.states
    needed = {Permission.DLQ_WRITE} if JobState.DEAD in states else set()
    return needed | ({Permission.JOBS_WRITE} if any(state is not JobState.DEAD for state in states) else set())


def limit_restore(identity: Identity, request: BulkRequest) -> BulkRequest:
    """Limits a restore to jobs that were dead, if the caller may delete only those."""
    is_limited = identity.can(Permission.DLQ_WRITE) and not identity.can(Permission.JOBS_WRITE)
    if is_limited and request.action is BulkAction.RESTORE:
        return replace(request, query=request.query.narrow(was=JobState.DEAD))
    return request


def check_bulk_permission(identity: Identity, request: BulkRequest) -> None:
    """Raises NotPermitted if the caller lacks a permission for this operation."""
    missing = sorted(needed for needed in permissions_for(request) if not identity.can(needed))
    if missing:
        raise NotPermitted(" and ".join(missing))
