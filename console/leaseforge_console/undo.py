"""Messages after a deletion, with the link that undoes it. The pages of jobs, queues and dead jobs share them."""

from typing import Any

from litestar import Response

from leaseforge.errors import JobNotFound
from leaseforge.jobs import Job
from leaseforge.queries.jobs import get_job
from leaseforge_api.queues.schemas import PurgeAnswer
from leaseforge_console.context import RequestContext
from leaseforge_console.flash import Flash, Link
from leaseforge_console.views.operation import undo_path


async def redirect_after_delete(ctx: RequestContext, path: str, job: Job) -> Response[Any]:
    """Redirects to `path`, and offers to restore the job if Redis has kept it."""
    text = f"Deleted job {job.id} ({job.type})."
    try:
        await ctx.store.run(get_job(job.id, queue=job.queue, with_deleted=True))
    except JobNotFound:
        return ctx.redirect(path, f"{text} It cannot be restored.")
    link = Link(label="Undo", path=f"/jobs/{job.id}/restore")
    return ctx.redirect(path, Flash("good", text, link))


def redirect_after_purge(ctx: RequestContext, path: str, text: str, purge: PurgeAnswer) -> Response[Any]:
    """Redirects to `path`, and offers to restore the jobs that Redis has kept."""
    if erased := purge.removed - purge.restorable:
        text += f" {erased:,} cannot be restored."
    link = Link(label="Undo", path=undo_path(purge.operation)) if purge.restorable else None
    return ctx.redirect(path, Flash("good", text, link))
