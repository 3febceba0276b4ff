"""Removes the data that a caller may not see from a result, with one rule for each kind of data.

`LimitedStore` has left out the other queues before. Only what a job records about its relatives there is left.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, fields, is_dataclass, replace
from datetime import date, datetime, timedelta, tzinfo
from enum import Enum
from types import NoneType
from typing import Any, cast

from msgspec import Raw, Struct, structs

from leaseforge.core.queries.queues import QueueInfo
from leaseforge.features.schedules.model import ScheduleInfo
from leaseforge.features.search.family import Family, FamilyMember
from leaseforge.features.statistics.history import Throughput
from leaseforge.features.statistics.trends import History
from leaseforge.features.workers.model import WorkerInfo
from leaseforge.model.error_group import ErrorGroup
from leaseforge.model.jobs import Job
from leaseforge.model.steps import Child
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.jobs import limit_job
from leaseforge_auth.access.permissions import Permission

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
        case WorkerInfo():  # the log of a crash may quote its jobs
            return data if identity.can(Permission.PAYLOADS_READ) else structs.replace(data, last_log="")
        case Child():
            return data if identity.has_queue(data.queue) else Child(data.id, data.queue, data.state)
        case Family() if identity.queues is not None:
            data = replace(data, members=tuple(_own_members(identity, data.members)))
    return _limit_parts(identity, data)


def _own_members(identity: Identity, members: Iterable[FamilyMember]) -> Iterator[FamilyMember]:
    """Closes the gaps in the tree. A follow-up that seems to be missing may be in another queue."""
    above: list[int] = []
    for member in members:
        above = [depth for depth in above if depth < member.depth]
        if identity.has_queue(member.queue):
            yield replace(member, depth=len(above), missing_follow_ups=0)
            above.append(member.depth)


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
