"""Says before a deletion whether it can be undone, and offers Undo after it."""

from typing import Any

from litestar import Response

from leaseforge.core.queries.jobs import get_job
from leaseforge.model.errors import JobNotFound
from leaseforge.model.jobs import Job
from leaseforge.store.async_store import Store
from leaseforge.store.server_report import MEMORY_HIGH
from leaseforge_console.web.context import RequestContext
from leaseforge_console.web.flash import Flash, Link
from leaseforge_control.actions.queues import PurgeResult

CAN_UNDO = "You can undo this for 24 hours."
_CANNOT_UNDO = f"This cannot be undone, because Redis is more than {MEMORY_HIGH:.0%} full."
MAY_NOT_UNDO = f"You may not be able to undo this, because Redis is more than {MEMORY_HIGH:.0%} full."
FILLED_UP = "Redis has filled up. Confirm again to delete, possibly for good."


async def is_deletion_final(store: Store) -> bool:
    """Returns whether a Redis server is so full that it may erase deleted jobs at once."""
    return any(report.memory and (report.memory.share or 0) > MEMORY_HIGH for report in await store.servers())


async def deletion_notice(store: Store, *, is_one_job: bool = False) -> str:
    """Returns the sentence of a delete dialog that says whether the jobs can be restored."""
    warning = _CANNOT_UNDO if is_one_job else MAY_NOT_UNDO  # a large deletion can make room for its later jobs
    return warning if await is_deletion_final(store) else CAN_UNDO


def notice_fields(notice: str) -> dict[str, str]:
    """The hidden field with which a dialog says that it has promised Undo."""
    return {"can_undo": "1"} if notice == CAN_UNDO else {}


async def has_become_final(ctx: RequestContext) -> bool:
    """Returns whether the submitted dialog has promised Undo, and Redis has filled up since."""
    return (await ctx.form()).has("can_undo") and await is_deletion_final(ctx.store)


def undo_fields(operation_id: str) -> dict[str, str]:
    """The form for /operations that restores the jobs deleted by an operation or a purge."""
    return {"action": "restore", "q": f"state:deleted operation:{operation_id}", "all": "1"}


async def redirect_after_delete(ctx: RequestContext, path: str, job: Job) -> Response[Any]:
    """Redirects to `path`, and offers to restore the job if Redis has kept it."""
    text = f"Deleted job {job.id} ({job.type})."
    try:
        await ctx.store.run(get_job(job.id, queue=job.queue, with_deleted=True))
    except JobNotFound:
        return ctx.redirect(path, f"{text} It cannot be restored.")
    link = Link(label="Undo", path=f"/jobs/{job.id}/restore")
    return ctx.redirect(path, Flash("good", text, link))


def redirect_after_purge(ctx: RequestContext, path: str, text: str, purge: PurgeResult) -> Response[Any]:
    """Redirects to `path`, and offers to restore the jobs that Redis has kept."""
    if erased := purge.removed - purge.restorable:
        text += f" {erased:,} cannot be restored."
    link = Link("Undo", "/operations", is_post=True, fields=undo_fields(purge.operation)) if purge.restorable else None
    return ctx.redirect(path, Flash("good", text, link))
