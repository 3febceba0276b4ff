"""Keeps HTTP clients of the first release (c396510e) working. The OpenAPI document leaves these fields out."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import datetime
from typing import Annotated, Any, Literal

from msgspec import Meta, Struct, structs

from leaseforge.compat.search import query_from_filter
from leaseforge.features.bulk.model import BulkGroup, BulkRequest
from leaseforge.model import limits
from leaseforge.model.compat import backoff_kind, fixed_delay, warn
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.jobs import JobState, Options
from leaseforge.model.query import JobQuery, parse_query
from leaseforge_api.system.schemas import Finding, finding
from leaseforge_control.incidents.model import Incident

MAX_NOTICES = 100
_OLD_FIELDS = {
    "JobRequest": "backoff",
    "JobResponse": "backoff",
    "BulkOperationRequest": "filter",
    "BulkOperationResponse": "filter",
}
_Delay = Annotated[float, Meta(ge=0, le=limits.MAX_BACKOFF_MS / 1000)] | None


class Backoff(Struct, frozen=True, forbid_unknown_fields=True):
    """The retry delays of a job."""

    kind: Literal["fixed", "exponential"] | None = None
    base_seconds: _Delay = None
    cap_seconds: _Delay = None


class FilterGroup(Struct, frozen=True, forbid_unknown_fields=True):
    """An error group."""

    queue: str
    key: str


class Filter(Struct, frozen=True, forbid_unknown_fields=True):
    """Selects the jobs of a bulk operation."""

    queue: str | None = None
    state: JobState | None = None
    states: Annotated[list[JobState], Meta(min_length=1, max_length=len(JobState))] | None = None
    group: str | None = None
    groups: Annotated[list[FilterGroup], Meta(min_length=1, max_length=limits.MAX_OPERATION_GROUPS)] | None = None
    operation: str | None = None
    type: str | None = None
    tag: str | None = None
    error: str | None = None
    ids: Annotated[list[str], Meta(min_length=1, max_length=limits.MAX_OPERATION_IDS)] | None = None
    created_since: datetime | None = None
    created_until: datetime | None = None
    finished_since: datetime | None = None
    finished_until: datetime | None = None


def read_backoff(backoff: Backoff, new: tuple[float | None, float | None], prefix: str) -> tuple[Any, Any]:
    """Returns the first and the longest retry delay in seconds. `new` are the request's own. Raises BadInput."""
    if new != (None, None):
        raise BadInput([FieldProblem(prefix + "backoff", "cannot be combined with the retry delays that replace it")])
    warn("The HTTP field backoff", "retry_delay_seconds and max_retry_delay_seconds", FutureWarning)
    if backoff.kind == "fixed":
        return (delay_s := fixed_delay(backoff.base_seconds, backoff.cap_seconds)), delay_s
    return backoff.base_seconds, backoff.cap_seconds


def show_backoff(options: Options) -> Backoff | None:
    """Returns `backoff` for a job in a response."""
    kind = backoff_kind(options)
    return None if kind is None else Backoff(kind, options.retry_delay, options.max_retry_delay)


def select_jobs(request: BulkRequest, q: str | None, filter: Filter | None) -> BulkRequest:
    """Gives the request its query, from `q` or else from the old `filter`. Raises BadInput."""
    if filter is None:
        if q is None:
            raise BadInput([FieldProblem("q", "is required")])
        return replace(request, query=parse_query(q))
    if q is not None:
        raise BadInput([FieldProblem("filter", "cannot be combined with q, which replaces it")])
    warn("The HTTP field filter", "q", FutureWarning)
    pairs = list(dict.fromkeys((group.queue, group.key) for group in filter.groups or ()))
    query = query_from_filter(structs.asdict(filter) | {"groups": pairs})
    return replace(request, query=query, groups=tuple(BulkGroup(*pair) for pair in pairs))


def show_filter(request: BulkRequest) -> dict[str, Any]:
    """Returns `filter` for an operation in a response.

    Terms that a filter cannot express are in `q`. A request refuses that field, so a copy never selects more jobs.
    """
    filter: dict[str, Any] = {}
    query = request.query
    if request.groups:
        filter["groups"] = [FilterGroup(group.queue, group.group) for group in request.groups]
        if set(query.values("queue")) == {group.queue for group in request.groups}:
            query = query.without("queue")
    other = []
    for term in query.terms:
        is_only = sum(each.name == term.name for each in query.terms) == 1
        bound = "since" if term.value.startswith(">=") else "until" if term.value.startswith("<") else None
        if term.sign or (term.name == "state" and query.has_substates):
            other.append(term)
        elif is_only and term.name in ("queue", "state", "group", "operation", "type", "tag", "error"):
            filter[term.name] = term.value
        elif term.name in ("id", "state"):
            filter.setdefault(f"{term.name}s", []).append(term.value)
        elif term.name in ("created", "finished") and bound and term.value.endswith("Z") and term.value[:2] != "<=":
            filter[f"{term.name}_{bound}"] = term.value.lstrip("<>=")
        else:
            other.append(term)
    return filter | ({"q": str(JobQuery(tuple(other)))} if other else {})


def repeat_with_old_kinds(findings: Iterable[Finding]) -> Iterator[Finding]:
    """Yields each finding, and again under its old kind if that differs."""
    for found in findings:
        yield found
        if (old := _with_old_kind(found)) is not found:
            yield old


def list_notices(incidents: Sequence[Incident]) -> dict[str, Finding]:
    """Returns the events of the topic `notices` by their keys."""
    notices = [_with_old_kind(finding(incident)) for incident in incidents[:MAX_NOTICES]]
    return {f"{notice.kind}:{notice.queue or notice.worker or ''}": notice for notice in notices}


def _with_old_kind(found: Finding) -> Finding:
    return structs.replace(found, kind="foreign_keys") if found.kind == "queue_damaged" else found


def hide_old_fields(schemas: dict[str, Any]) -> None:
    """Removes the old fields from the schemas of the OpenAPI document."""
    for name, field in _OLD_FIELDS.items():
        del schemas[name]["properties"][field]
        schemas[name]["required"] = [required for required in schemas[name]["required"] if required != field]
    request = schemas["BulkOperationRequest"]
    request["required"].append("q")
    request["properties"]["q"].pop("default", None)
