"""Searches jobs in all queues and states."""

from litestar import Router, get
from litestar.di import NamedDependency
from msgspec import UNSET, structs

from leaseforge.model.query import JobQuery
from leaseforge_api.dependencies import PageDep, ReaderDep
from leaseforge_api.jobs.lists import JOB_QUERY, Arguments, JobPage, read_argument_page, read_job_page
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission


@get("/", summary="List jobs", **permission(Permission.JOBS_READ, Permission.JOBS_READ_OWN))
async def index(
    reader: ReaderDep, job_query: NamedDependency[JobQuery], page: PageDep, arguments: Arguments = None
) -> JobPage:
    """Jobs of all queues that match, without payloads. A producer sees its own jobs only.

    A request checks up to about 5,000 jobs. Follow `next` until it is null, even after an empty page.
    With `arguments` it reads the payloads of up to 20,000 jobs or 8 MiB, and only those that the caller may read.
    """
    if arguments is not None:
        return await read_argument_page(reader, job_query, arguments, page)
    if reader.identity.can(Permission.JOBS_READ):
        return await read_job_page(reader, job_query, page)
    own = await read_job_page(reader, job_query.narrow(creator=reader.identity.creator), page)
    # These numbers include the jobs of others: they would reveal whether `order:4711` exists.
    return structs.replace(own, searched=UNSET, of=UNSET if own.of is UNSET else None)


job_lists_router = Router("/jobs", route_handlers=[index], dependencies=JOB_QUERY, tags=["jobs"])
