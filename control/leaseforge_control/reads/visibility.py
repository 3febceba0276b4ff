"""Removes the data that a caller may not see, with one rule for each kind of data."""

from collections.abc import Mapping
from dataclasses import dataclass, fields, is_dataclass, replace
from datetime import date, datetime, timedelta, tzinfo
from enum import Enum
from types import NoneType
from typing import Any, cast

from msgspec import Raw, Struct, structs

from leaseforge.core.queries.queues import QueueInfo
from leaseforge.features.bulk.model import BulkRequest
from leaseforge.features.schedules.model import ScheduleInfo
from leaseforge.features.search.composition import Composition
from leaseforge.features.statistics.history import Throughput
from leaseforge.features.statistics.trends import History
from leaseforge.features.workers.model import WorkerInfo
from leaseforge.model.jobs import ErrorGroup, Job
from leaseforge.model.query import JobQuery
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.jobs import limit_job
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.queues import ALL_QUEUES
from leaseforge_control.reads.queries import is_field_term, queues_of

HIDDEN_VALUE = "hidden"
"""Replaces the value of a search field in a query."""
PUBLIC_TYPES = frozenset({str, int, float, bool, NoneType, datetime, ErrorGroup, History, QueueInfo, Throughput})
"""Types with nothing to hide. Pages have thousands of such values, so `limit` does not look inside them."""
_VALUE_TYPES = (str, bytes, Raw, int, float, Enum, date, timedelta, tzinfo)


@dataclass(frozen=True, slots=True)
class FromPayload[T]:
    """A value that was made from payloads or results in `queue`. It is None for callers who may not read those."""

    queue: str
    value: T | None


def limit[T](identity: Identity, data: T) -> T:
    """Returns the data without what the caller may not see.

    Looks inside dataclasses, Structs and collections. Raises TypeError for other objects, which could hold anything.
    """
    if identity.queues is None and identity.can(Permission.PAYLOADS_READ):
        return data
    return cast("T", _limit(identity, data))


def _limit(identity: Identity, data: object) -> object:
    if type(data) in PUBLIC_TYPES:
        return data
    match data:
        case Job():
            return limit_job(identity, data)
        case FromPayload():
            return data if identity.can(Permission.PAYLOADS_READ, data.queue) else replace(data, value=None)
        case ScheduleInfo():
            if identity.can(Permission.PAYLOADS_READ, data.queue):
                return data
            return replace(data, job=replace(data.job, payload=b""))
        case WorkerInfo():  # the log of a crash may quote any of its jobs
            can_read = all(identity.can(Permission.PAYLOADS_READ, queue) for queue in data.queues or [ALL_QUEUES])
            return data if can_read else structs.replace(data, last_log="")
        case Composition():
            if identity.has_queue(data.queue):
                return data
            return replace(data, tags=tuple(tag for tag in data.tags if ":" not in tag.value))
        case BulkRequest():
            if all(map(identity.has_queue, queues_of(data.query))):
                return data
            return replace(data, query=_hide_fields(data.query))
    return _limit_parts(identity, data)


def _hide_fields(query: JobQuery) -> JobQuery:
    return JobQuery(tuple(replace(term, value=HIDDEN_VALUE) if is_field_term(term) else term for term in query.terms))


def _limit_parts(identity: Identity, data: Any) -> object:
    """Limits the parts of a container. Copies it only if a part changes, because live pages share their data."""
    if isinstance(data, _VALUE_TYPES):
        return data
    if is_dataclass(data) and not isinstance(data, type):
        limited = _limit_values(identity, {field.name: getattr(data, field.name) for field in fields(data)})
        return replace(data, **limited) if limited else data
    if isinstance(data, Struct):
        limited = _limit_values(identity, structs.asdict(data))
        return structs.replace(data, **limited) if limited else data
    if isinstance(data, Mapping):
        return _limit_values(identity, data) or data
    if isinstance(data, list | tuple | set | frozenset):
        limited = _limit_values(identity, dict(enumerate(data)))
        create = getattr(data, "_make", type(data))  # a NamedTuple does not take an iterable
        return create(limited.values()) if limited else data
    raise TypeError(f"{type(data).__name__} has no rule for callers with limited access: add one to visibility.py")


def _limit_values(identity: Identity, values: Mapping[Any, object]) -> dict[Any, object] | None:
    """Returns the limited values, or None if none has changed."""
    limited = {key: _limit(identity, value) for key, value in values.items()}
    return limited if any(limited[key] is not value for key, value in values.items()) else None
