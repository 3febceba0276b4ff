"""The page of one job."""

from typing import Any

from litestar import Response, get
from litestar.di import NamedDependency
from litestar.params import FromPath

from leaseforge.errors import JobNotFound
from leaseforge.jobs import Job, LogLine
from leaseforge.queries.jobs import get_job, get_job_log
from leaseforge.search.family import Family, get_family
from leaseforge.store.async_store import Store
from leaseforge_api.jobs.reader import JobReader
from leaseforge_api.live.poller import Topic
from leaseforge_api.live.snapshot import Snapshot
from leaseforge_api.server.offload import content_size, run_sized
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_console.context import RequestContext
from leaseforge_console.layout import PageInfo
from leaseforge_console.live import LivePage
from leaseforge_console.views import job as view


async def load(
    store: Store, _snapshot: Snapshot, job_id: str
) -> tuple[Job, view.Contents, list[LogLine], Family | None]:
    """The whole job, its payload and result as text, its log, and its family if it has one."""
    job = await store.run(get_job(job_id, with_deleted=True))
    contents = await run_sized(content_size(job), view.contents_of, job)
    family = await store.run(get_family(job)) if job.root or job.follow_ups or job.batch else None
    return job, contents, await store.run(get_job_log(job.queue, job_id)), family


def watched(ctx: RequestContext, job_id: str) -> LivePage:
    """The page's live side."""

    def build(snapshot: Snapshot, read: Any) -> view.JobPage:
        job, contents, log, family = read
        return view.build(
            job,
            snapshot.now,
            may_read_payload=ctx.identity.can(Permission.PAYLOADS_READ),
            contents=contents,
            log=log,
            family=family,
            workers={worker.id for worker in snapshot.workers},
        )

    place = PageInfo(f"Job {job_id[:8]}", "jobs")
    return LivePage(Topic(load, (job_id,)), place, build)


@get("/jobs/{job_id:str}", **permission(Permission.JOBS_READ))
async def show_job(
    ctx: NamedDependency[RequestContext], job_reader: NamedDependency[JobReader], job_id: FromPath[str]
) -> Response[str]:
    """One job from top to bottom. The page of a job that only the Postgres journal still has gets no updates."""
    try:
        return await ctx.render_live("pages/job/show.html", watched(ctx, job_id))
    except JobNotFound:
        job = await job_reader.get_job(job_id)
    contents = await run_sized(content_size(job), view.contents_of, job)
    snapshot = await ctx.snapshot()
    may_read_payload = ctx.identity.can(Permission.PAYLOADS_READ)
    page = view.build(job, snapshot.now, may_read_payload=may_read_payload, contents=contents)
    return await ctx.render("pages/job/show.html", page, PageInfo(f"Job {job_id[:8]}", "jobs"), snapshot)
