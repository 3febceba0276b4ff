"""Filters and pages for lists of jobs."""

from collections import Counter
from datetime import datetime
from typing import Annotated

from litestar.di import Provide
from litestar.params import QueryParameter
from msgspec import UNSET, Meta, Struct, UnsetType, structs

from leaseforge.features.search.counts import JobCounts
from leaseforge.features.search.spelling import resolve_query
from leaseforge.model import limits
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.query import JobQuery, parse_query, state_named
from leaseforge.model.states import JobState
from leaseforge_api.dependencies import IdentityDep, StoreDep
from leaseforge_api.field_types import StateName, unix_ms
from leaseforge_api.jobs.schemas import JobResponse, listed_job_response
from leaseforge_api.paging import PageRequest, QueueFilter
from leaseforge_auth.access.jobs import resolve_creator
from leaseforge_control.jobs.arguments import MAX_TEXT
from leaseforge_control.reads.reader import Reader

MAX_QUERY_LENGTH = 4096
MAX_TYPES = 100


class MatchCounts(Struct, frozen=True):
    """Exact numbers of matching jobs, by state and for the 100 most frequent types. Null means too many to count."""

    by_state: dict[str, int] | None
    by_type: dict[str, int] | None


class JobPage(Struct, frozen=True):
    """One page of jobs. Only the first page has `counts`. `total` is exact, or null if the jobs were not counted.

    If it is null, the server searched `searched` of `of` jobs for this page. Callers who may only read their own jobs
    get no `searched`, and `of` is null. A page may have few items although `next` leads to more.

    A search in `arguments` has no `counts`. It always has `searched` and `of`, which count only jobs whose payload the
    caller may read. `skipped` of the searched jobs had a payload over 64 KiB.
    """

    items: list[JobResponse]
    total: int | None
    next: str | None
    counts: MatchCounts | UnsetType = UNSET
    searched: int | UnsetType = UNSET
    of: int | UnsetType | None = UNSET
    skipped: int | UnsetType = UNSET


class DeadPurgeCutoff(Struct, frozen=True, forbid_unknown_fields=True):
    """The time of a read by the clock of Redis. A purge with it deletes only jobs that died before."""

    as_of_ms: Annotated[int, Meta(ge=0, le=2**53)]


class DeadPage(JobPage, frozen=True, kw_only=True):
    """One page of dead jobs. `frozen` is the time of the read, for a purge of exactly these jobs."""

    frozen: DeadPurgeCutoff


QueryText = Annotated[
    str, QueryParameter(max_length=MAX_QUERY_LENGTH, description="A search, such as `order:4711 state:failed`.")
]
Arguments = Annotated[
    str | None,
    QueryParameter(
        max_length=MAX_TEXT,
        description="With all these words in the masked payload, such as `7003` or `customer:7003`.",
    ),
]
States = Annotated[
    list[StateName] | None,
    QueryParameter(name="state", max_items=len(JobState), description="In one of these states."),
]
Group = Annotated[str | None, QueryParameter(description="Dead ones of this group (`key` in `GET /api/dlq/groups`).")]
Type = Annotated[str | None, QueryParameter(description="Of this type.")]
Tag = Annotated[str | None, QueryParameter(description="With this tag.")]
CreatedBy = Annotated[
    str | None, QueryParameter(min_length=1, max_length=limits.MAX_KEY_BYTES, description="Enqueued by this account.")
]
ErrorText = Annotated[
    str | None,
    QueryParameter(description="With this text in the last error or reason, whatever the case of A to Z."),
]
LastOperation = Annotated[
    str | None, QueryParameter(description="Last acted on by this bulk operation, or by the action of this id.")
]
PriorityFrom = Annotated[
    int | None,
    QueryParameter(ge=limits.MIN_PRIORITY, le=limits.MAX_PRIORITY, description="Of this priority or higher."),
]
PriorityTo = Annotated[
    int | None, QueryParameter(ge=limits.MIN_PRIORITY, le=limits.MAX_PRIORITY, description="Of this priority or lower.")
]
CreatedSince = Annotated[datetime | None, QueryParameter(description="Created at or after this instant.")]
CreatedUntil = Annotated[datetime | None, QueryParameter(description="Created before this instant.")]
FinishedSince = Annotated[datetime | None, QueryParameter(description="Ended at or after this instant.")]
FinishedUntil = Annotated[datetime | None, QueryParameter(description="Ended before this instant.")]


async def read_query(
    store: StoreDep,
    identity: IdentityDep,
    q: QueryText = "",
    queue: QueueFilter = None,
    in_states: States = None,
    group: Group = None,
    type: Type = None,
    tag: Tag = None,
    created_by: CreatedBy = None,
    error: ErrorText = None,
    operation: LastOperation = None,
    priority_from: PriorityFrom = None,
    priority_to: PriorityTo = None,
    created_since: CreatedSince = None,
    created_until: CreatedUntil = None,
    finished_since: FinishedSince = None,
    finished_until: FinishedUntil = None,
) -> JobQuery:
    """The dependency `job_query`: jobs that match `q` and all other parameters."""
    if group is not None and in_states and set(map(state_named, in_states)) != {JobState.DEAD}:
        raise BadInput([FieldProblem("group", "has only dead jobs: leave out `state`")])
    return (
        (await store.run(resolve_query(parse_query(q))))
        .narrow(queue=queue, state=in_states or None, group=group, type=type, tag=tag)
        .narrow(creator=resolve_creator(identity, created_by), error=error, operation=operation)
        .narrow(priority=None if priority_from is None else f">={priority_from}")
        .narrow(priority=None if priority_to is None else f"<={priority_to}")
        .between("created", _bound_ms(created_since), _bound_ms(created_until))
        .between("finished", _bound_ms(finished_since), _bound_ms(finished_until))
    )


def _bound_ms(at: datetime | None) -> int | None:
    """Limits a time to the years 1970 to 9999. Its zone can move it beyond the years that a query accepts."""
    ms = unix_ms(at)
    return None if ms is None else min(max(ms, 0), 253_402_300_799_999)


JOB_QUERY = {"job_query": Provide(read_query)}


async def read_job_page(reader: Reader, query: JobQuery, page: PageRequest) -> JobPage:
    """Reads one page of matching jobs."""
    return (await _read_page(reader, query, page))[0]


async def read_argument_page(reader: Reader, query: JobQuery, text: str, page: PageRequest) -> JobPage:
    """Searches the arguments of the next matching jobs."""
    result = await reader.search_arguments(query, text, cursor=page.position, limit=page.limit)
    found = result.found
    return JobPage(
        items=[listed_job_response(reader.identity, job) for job in found.items],
        total=found.total,
        next=None if found.next is None else page.cursor_for(found.next),
        searched=found.searched,
        of=result.selected,
        skipped=result.skipped,
    )


async def read_dead_page(reader: Reader, query: JobQuery, page: PageRequest) -> DeadPage:
    """Reads one page of matching dead jobs."""
    jobs, moment = await _read_page(reader, query.narrow(state=JobState.DEAD), page)
    return DeadPage(**structs.asdict(jobs), frozen=moment)


async def _read_page(reader: Reader, query: JobQuery, page: PageRequest) -> tuple[JobPage, DeadPurgeCutoff]:
    found = await reader.find_jobs(query, cursor=page.position, limit=page.limit)
    counts = await reader.count_jobs(query) if page.position is None else None
    total = counts.total if counts and found.total is None else found.total
    jobs = JobPage(
        items=[listed_job_response(reader.identity, job) for job in found.items],
        total=total,
        next=None if found.next is None else page.cursor_for(found.next),
        counts=_show_counts(counts) if counts else UNSET,
        searched=found.searched if total is None else UNSET,
        of=found.candidates if total is None else UNSET,
    )
    return jobs, DeadPurgeCutoff(found.as_of_ms)


def _show_counts(counts: JobCounts) -> MatchCounts:
    return MatchCounts(
        by_state=None if counts.by_state is None else {str(state): count for state, count in counts.by_state.items()},
        by_type=None if counts.by_type is None else dict(Counter(counts.by_type).most_common(MAX_TYPES)),
    )
