"""The types that `limit` skips."""

from dataclasses import is_dataclass
from typing import Any, get_args, get_origin, get_type_hints

from leaseforge.features.schedules.model import ScheduleInfo
from leaseforge.features.search.family import Family
from leaseforge.features.workers.model import WorkerInfo
from leaseforge.model.jobs import Job
from leaseforge.model.steps import Child
from leaseforge_control.reads.visibility import PUBLIC_TYPES, FromPayload


def types_within(hint):
    yield get_origin(hint) or hint
    for part in get_type_hints(hint).values() if is_dataclass(hint) else get_args(hint):
        yield from types_within(part)


def test_skipped_types_cannot_hold_limited_data():
    reachable = {found for public in PUBLIC_TYPES for found in types_within(public)}

    assert reachable > PUBLIC_TYPES
    assert not reachable & {Any, object, Job, FromPayload, ScheduleInfo, WorkerInfo, Child, Family}
