"""Gives jobs that were created by name the options that workers have published for their tasks.

A queue recognizes only its own ids and idempotency keys. So a repeated request must reach the queue of the first one,
also if a deploy has moved the task since.
"""

from collections.abc import Mapping, Sequence
from functools import lru_cache
from itertools import chain
from typing import Any

import msgspec

from leaseforge.core.catalog.task_catalog import find_cached_catalog, read_catalog
from leaseforge.core.transitions.enqueue.idempotency import idempotency_fields, key_digest
from leaseforge.model.errors import BadInput
from leaseforge.model.job_request import NewJob
from leaseforge.model.keys import SYSTEM
from leaseforge.model.limits import MAX_BULK
from leaseforge.model.task_options import (
    DEFAULT_QUEUE,
    TaskCatalog,
    apply_options,
    choose_queue,
    find_options,
    has_open_queue,
)
from leaseforge.model.validation import check_job
from leaseforge.store.base_store import BaseStore
from leaseforge.store.call import Call, Pipeline, Plan, ReplicaWait, replicated, script_call

PIN_MS = 60_000
"""A pin leads repeats to the queue of the first request, until that queue has surely stored the job."""
BATCH_PIN_MS = 86_400_000
"""The members of a batch have no keys by which their queue could be found."""

_choose_queue = lru_cache(maxsize=1024)(choose_queue)
_find_options = lru_cache(maxsize=1024)(find_options)


def inherit_options(jobs: Sequence[NewJob], batch: str = "") -> Plan[list[NewJob]]:
    """Checks the jobs, and returns them with the options of their tasks. Raises BadInput. See `inherit_each`."""
    results: list[Any] = yield from inherit_each([check_job(job) for job in jobs], batch)
    for result in results:
        if isinstance(result, BadInput):
            raise result
    return results


def inherit_each(
    jobs: Sequence[NewJob], batch: str = "", catalog: TaskCatalog | None = None
) -> Plan[list[NewJob | BadInput]]:
    """Returns each checked job with the options of its task, or the error that these cause.

    `batch` names a request that adds these jobs to a batch and may be repeated. `catalog` saves reading it.
    """
    results: list[Any] = list(jobs)
    by_name = {position: job for position, job in enumerate(jobs) if job.inherits}
    if not by_name:
        return results
    catalog = yield from read_catalog({job.type for job in by_name.values()}, catalog)
    queues: dict[int, str] = {}
    for position, job in [(position, job) for position, job in by_name.items() if has_open_queue(job)]:
        try:
            queues[position] = _choose_queue(job.type, catalog.versions.get(job.type, ()))
        except BadInput as error:
            results[position] = error
            del by_name[position]
    repeatable = [position for position in queues if batch or _needs_pin(jobs[position], catalog)]
    for start in range(0, len(repeatable), MAX_BULK):
        chunk = {position: jobs[position] for position in repeatable[start : start + MAX_BULK]}
        queues |= yield from _find_first_queues(chunk, queues, catalog, batch)
    for position, job in by_name.items():
        queue = queues.get(position, job.queue)
        try:
            results[position] = apply_options(job, _find_options(catalog.versions.get(job.type, ()), queue), queue)
        except BadInput as error:
            results[position] = error
    return results


def inherit_at_once(job: NewJob, store: BaseStore, catalog: TaskCatalog | None = None) -> NewJob | None:
    """Does the same for one checked job by name, or returns None if that needs Redis. Raises BadInput."""
    if (catalog := find_cached_catalog(store, job.type, catalog)) is None:
        return None
    versions, queue = catalog.versions.get(job.type, ()), job.queue
    if has_open_queue(job):
        if _needs_pin(job, catalog):
            return None
        queue = _choose_queue(job.type, versions)
    return apply_options(job, _find_options(versions, queue), queue)


def _needs_pin(job: NewJob, catalog: TaskCatalog) -> bool:
    """An unknown type needs one too: another process may already know the queue of its first worker."""
    return _is_repeatable(job) and (job.type not in catalog.versions or len(_possible_queues(job, catalog)) > 1)


def _is_repeatable(job: NewJob) -> bool:
    return job.idempotency_key is not None or job.has_chosen_id


def _possible_queues(job: NewJob, catalog: TaskCatalog) -> set[str]:
    return {DEFAULT_QUEUE, *(version.options.queue for version in catalog.versions.get(job.type, ()))}


def _find_first_queues(
    jobs: Mapping[int, NewJob], chosen: Mapping[int, str], catalog: TaskCatalog, batch: str
) -> Plan[dict[int, str]]:
    """Returns for each position the queue that has the job, or else that of its pin. It takes one round trip."""
    requests = {position: _name_request(job, batch) for position, job in jobs.items()}
    pins = {request: chosen[position] for position, request in requests.items()}
    searches: dict[str, list[int]] = {}
    for position, job in jobs.items():
        if _is_repeatable(job):
            for queue in _possible_queues(job, catalog) - {chosen[position]}:
                searches.setdefault(queue, []).append(position)
    calls = [
        find_repeats_call(queue, [jobs[position] for position in positions]) for queue, positions in searches.items()
    ]
    pin = replicated(pin_call(pins, BATCH_PIN_MS), ReplicaWait.IN_CLUSTER) if batch else pin_call(pins, PIN_MS)
    pinned, *found = yield from Pipeline([pin, *calls])
    pins = dict(zip(pins, pinned, strict=True))
    queues = {position: pins[request] for position, request in requests.items()}
    for (queue, positions), replies in zip(searches.items(), found, strict=True):
        queues |= {position: queue for position, is_known in zip(positions, replies, strict=True) if is_known}
    return queues


def _name_request(job: NewJob, batch: str) -> str:
    return key_digest(job.created_by, f"{job.type}\0{batch or job.idempotency_key or job.id}")[:32]


def pin_call(pins: Mapping[str, str], ttl_ms: int) -> Call[list[Any]]:
    """Proposes a queue for each request, and returns the queue of its first proposal."""
    rest = list(chain.from_iterable(pins.items()))
    return script_call("pin_queues", SYSTEM, (("ttl_ms", ttl_ms),), lambda raw: list(map(bytes.decode, raw)), rest)


def find_repeats_call(queue: str, jobs: Sequence[NewJob]) -> Call[list[Any]]:
    """Returns for each job whether the queue has stored the same request."""
    rest: list[str | bytes] = []
    for job in jobs:
        rest += job.id, b"" if job.idempotency_key is None else msgspec.msgpack.encode(idempotency_fields(job))
    return script_call("find_repeats", queue, (), list, rest)
