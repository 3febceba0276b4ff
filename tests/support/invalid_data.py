"""Stores jobs with invalid names, which the product itself refuses."""

from dataclasses import replace
from typing import Any

from leaseforge.core.transitions.enqueue.calls import store_jobs
from leaseforge.model.validation import new_job
from leaseforge.store.call import Plan

_NAMES = ("type", "tags", "search", "unique_key", "created_by")


def store_unchecked_job(payload: Any = None, **fields: Any) -> Plan[str]:
    """Stores a job without validating its names. Returns its id."""
    names = {name: fields.pop(name) for name in _NAMES if name in fields}
    job = replace(new_job("work", payload, **fields), **names)
    yield from store_jobs(job.queue, [job])
    return job.id
