"""Checks the payload that an edit or a retry gives to a stored job."""

from leaseforge.core.catalog.search_fields import list_search_fields, search_tags
from leaseforge.core.catalog.task_catalog import read_catalog
from leaseforge.core.queries.jobs import get_job
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.jobs import Job
from leaseforge.model.task_options import find_options
from leaseforge.store.call import Plan

_KEY_CHANGED = "would give the job another key, and a job keeps its key: enqueue a new job instead"


def check_new_payload(
    job_id: str, queue: str | None, payload: bytes, full_payload: bytes | None
) -> Plan[tuple[str, ...]]:
    """Returns the search tags that the job gets with it. Raises BadInput, JobNotFound.

    `full_payload` also has the unset fields of models, so that a search finds their defaults.
    """
    job = yield from get_job(job_id, queue=queue)
    if (yield from changes_key(job, payload)):
        raise BadInput([FieldProblem("payload", _KEY_CHANGED)])
    fields = sorted((yield from list_search_fields()), key=lambda field: field.position)
    names = [field.name for field in fields if field.type == job.type]
    return search_tags(full_payload or payload, names + [tag.partition(":")[0] for tag in job.search])


def changes_key(job: Job, payload: bytes) -> Plan[bool]:
    """Returns whether the job would run outside the order or the limit of the key that its task reads from `payload`.

    A key that the producer has chosen does not depend on the payload.
    """
    if not (job.key and (job.ordered or job.key_limit)):
        return False
    task = find_options((yield from read_catalog([job.type])).versions.get(job.type, ()), job.queue)
    return task is not None and task.read_key(job.payload or b"") == job.key != task.read_key(payload)
