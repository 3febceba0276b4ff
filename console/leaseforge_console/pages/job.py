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
from leaseforge_console.console import Place
from leaseforge_console.stream import Watched
from leaseforge_console.views import job as view
from leaseforge_console.visit import Visit


async def load(
    store: Store, _snapshot: Snapshot, job_id: str
) -> tuple[Job, view.Contents, list[LogLine], Family | None]:
    """The whole job, its payload and result as text, its log, and its family if it has one."""
    job = await store.run(get_job(job_id, with_deleted=True))
    contents = await run_sized(content_size(job), view.contents_of, job)
    family = await store.run(get_family(job)) if job.root or job.follow_ups or job.batch else None
    return job, contents, await store.run(get_job_log(job.queue, job_id)), family


def watched(visit: Visit, job_id: str) -> Watched:
    """The page's live side."""

    def build(snapshot: Snapshot, read: Any) -> view.JobPage:
        job, contents, log, family = read
        return view.build(
            job,
            snapshot.now,
            may_read_payload=visit.identity.can(Permission.PAYLOADS_READ),
            contents=contents,
            log=log,
            family=family,
            workers={worker.id for worker in snapshot.workers},
        )

    place = Place(f"Job {job_id[:8]}", "jobs", f"/live/jobs/{job_id}")
    return Watched(Topic(load, (job_id,)), "live/job.html", place, build)


@get("/jobs/{job_id:str}", **permission(Permission.JOBS_READ))
async def show_job(
    visit: NamedDependency[Visit], job_reader: NamedDependency[JobReader], job_id: FromPath[str]
) -> Response[str]:
    """One job from top to bottom. The page of a job that only the Postgres journal still has gets no updates."""
    try:
        return await visit.show("pages/job/show.html", watched(visit, job_id))
    except JobNotFound:
        job = await job_reader.get_job(job_id)
    contents = await run_sized(content_size(job), view.contents_of, job)
    snapshot = await visit.snapshot()
    may_read_payload = visit.identity.can(Permission.PAYLOADS_READ)
    page = view.build(job, snapshot.now, may_read_payload=may_read_payload, contents=contents)
    return visit.page("pages/job/show.html", page, Place(f"Job {job_id[:8]}", "jobs"), snapshot)
