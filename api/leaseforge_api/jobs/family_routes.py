"""Routes that find related jobs: the family of a job, and the search fields that tasks declare."""

from litestar import Router, get
from litestar.params import FromPath
from msgspec import Struct

from leaseforge.core.catalog.search_fields import list_search_fields
from leaseforge.features.search.family import get_family
from leaseforge_api.dependencies import PageDep, ReaderDep, StoreDep
from leaseforge_api.field_types import Instant, instant
from leaseforge_api.jobs.schemas import JobResponse, listed_job_response
from leaseforge_api.paging import PageResponse
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission


class FamilyMemberResponse(Struct, frozen=True):
    """A job in the tree. `job` is null for a parent that is no longer stored.

    `missing_follow_ups` were removed, were duplicates, or have not reached their queue yet.
    """

    id: str
    queue: str
    type: str
    depth: int
    job: JobResponse | None
    missing_follow_ups: int


class FamilyResponse(Struct, frozen=True):
    """A tree in reading order: after each job come its follow-ups, with a `depth` one higher.

    If it is `truncated`, list the jobs with the query `family:<root>` or `batch:<id>`.
    """

    root: str
    members: list[FamilyMemberResponse]
    truncated: bool


class SearchFieldResponse(Struct, frozen=True):
    """A field that the task of a job type declares. Jobs enqueued before `since` may not have it."""

    name: str
    type: str
    since: Instant


@get("/{job_id:str}/family", summary="Show a job's family", **permission(Permission.JOBS_READ))
async def show_family(job_id: FromPath[str], reader: ReaderDep) -> FamilyResponse:
    """The job's ancestors, up to 200 of their follow-ups and up to 200 members of its batch, without payloads."""
    family = await reader.run(get_family(await reader.get_job(job_id, with_deleted=True)))
    members = [
        FamilyMemberResponse(
            id=member.id,
            queue=member.queue,
            type=member.type,
            depth=member.depth,
            job=listed_job_response(reader.identity, member.job) if member.job else None,
            missing_follow_ups=member.missing_follow_ups,
        )
        for member in family.members
    ]
    return FamilyResponse(family.root, members, family.is_truncated)


@get("/search-fields", summary="List search fields", **permission(Permission.JOBS_READ))
async def search_fields(store: StoreDep, page: PageDep) -> PageResponse[SearchFieldResponse]:
    """The payload fields that a query can name, such as `order` in `order:4711`, sorted by name and job type."""
    fields = await store.run(list_search_fields())
    items = [SearchFieldResponse(field.name, field.type, instant(field.since)) for field in page.slice(fields)]
    return page.response(items, len(fields))


job_family_router = Router("/jobs", route_handlers=[show_family, search_fields], tags=["jobs"])
