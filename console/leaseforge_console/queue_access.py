"""Refuses the dialog of an action that a limited user could not complete. The action itself checks again."""

from contextlib import suppress

from leaseforge.core.queries.jobs import get_job_summary
from leaseforge.features.bulk.actions import get_operation
from leaseforge.features.schedules.actions import find_schedule_queue
from leaseforge.model.errors import JobNotFound
from leaseforge.store.async_store import Store
from leaseforge_auth.access.jobs import check_readable
from leaseforge_auth.access.queues import ALL_QUEUES
from leaseforge_auth.access.route_access import CHECKS_QUEUES
from leaseforge_console.console import ConsoleRequest
from leaseforge_control.actions.bulk_permissions import touched_queues
from leaseforge_control.incidents.store import get_incident


async def check_dialog(request: ConsoleRequest, store: Store) -> None:
    """Raises QueueNotPermitted if the subject in the path of a dialog is outside the user's queues."""
    if request.user.queues is not None and request.method == "GET" and request.route_handler.opt.get(CHECKS_QUEUES):
        with suppress(JobNotFound):  # the route answers that, unless the journal has the job
            request.user.require_queues(*await _find_queues(request, store))


async def _find_queues(request: ConsoleRequest, store: Store) -> tuple[str, ...]:
    match request.path_params:
        case {"queue": queue}:
            return (queue,)
        case {"job_id": job_id}:
            job = await store.run(get_job_summary(job_id, with_deleted=True))
            return (check_readable(request.user, job).queue,)
        case {"schedule": name}:
            return (await store.run(find_schedule_queue(name, queue=request.query_params.get("queue"))),)
        case {"incident_id": incident_id}:
            return ((await store.run(get_incident(incident_id))).incident.queue or ALL_QUEUES,)
        case {"operation_id": operation_id}:
            return touched_queues((await store.run(get_operation(operation_id))).order)
    return ()
