"""What is done to one job from its page: retry, run again, let go early, cancel, delete.

Each is done once however often it is sent, and says so truly when the job has moved on since it was shown: then nothing
is done, and the audit trail has it as refused.
"""

from collections.abc import Callable
from dataclasses import replace
from datetime import datetime
from typing import Any

from litestar import Response, get, post
from litestar.di import NamedDependency
from litestar.params import FromPath

from leaseforge.errors import JobNotFound
from leaseforge.jobs import Job, JobState
from leaseforge.queries.jobs import get_job
from leaseforge_api.actions import jobs as actions
from leaseforge_api.jobs.reader import JobReader
from leaseforge_api.live.snapshot import Snapshot
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_console import htmx
from leaseforge_console.context import RequestContext
from leaseforge_console.flash import Flash
from leaseforge_console.forms import FromForm
from leaseforge_console.layout import PageInfo
from leaseforge_console.moved_on import MovedOn, Otherwise, carried_out
from leaseforge_console.pages import job as job_page
from leaseforge_console.undo import redirect_after_delete
from leaseforge_console.views import job_asks
from leaseforge_console.views.job import ActionSent
from leaseforge_console.views.job_asks import LIVE, WAITING, Answered, Ask

Question = Callable[[Job, datetime], Ask]


async def told_on_its_page(ctx: RequestContext, moved: MovedOn) -> Response[Any] | None:
    """The job's page as it is now, with what was not done; for htmx, whose page is live, that message alone."""
    if htmx.is_htmx(ctx.request):
        return None
    told = Flash("bad", f"The job has moved on. {moved.told}")
    return await ctx.render_live("pages/job/show.html", job_page.watched(ctx, moved.job_id), status=409, message=told)


def asked_again(question: Question) -> Otherwise:
    """The question in its place, answered: the job has moved on."""

    async def ask(ctx: RequestContext, moved: MovedOn) -> Response[Any]:
        snapshot = await ctx.snapshot()
        return await _question(
            ctx, replace(question(moved.job, snapshot.now), refused=moved.told), snapshot, status=409
        )

    return ask


@post("/jobs/{job_id:str}/retry", **permission(Permission.JOBS_WRITE, audit="job.retry"))
async def retry_job(
    ctx: NamedDependency[RequestContext], job_id: FromPath[str], data: FromForm[ActionSent]
) -> Response[Any]:
    """Dead -> ready, with fresh budgets."""
    action = actions.retry_job(ctx.action, job_id, action_id=data.operation)
    is_new = await carried_out(ctx, job_id, action, undone="put back", otherwise=told_on_its_page)
    told = "Put back: the next free worker takes the job." if is_new else "The job was put back already."
    return ctx.redirect(f"/console/jobs/{job_id}", told)


@post("/jobs/{job_id:str}/promote", **permission(Permission.DELAYED_WRITE, audit="job.promote"))
async def promote_now(
    ctx: NamedDependency[RequestContext], job_id: FromPath[str], data: FromForm[ActionSent]
) -> Response[Any]:
    """Scheduled, retrying -> ready, behind what is ready at its priority already."""
    # The verb is part of the name: the same revision may be offered for another action, too.
    action = actions.promote_job(ctx.action, job_id, action_id=f"promote-{data.operation}")
    is_new = await carried_out(ctx, job_id, action, undone="promoted", otherwise=told_on_its_page)
    told = "Ready to run: the next free worker takes the job." if is_new else "The job was promoted already."
    return ctx.redirect(f"/console/jobs/{job_id}", told)


@get("/jobs/{job_id:str}/requeue", **permission(Permission.JOBS_WRITE))
async def confirm_requeue(ctx: NamedDependency[RequestContext], job_id: FromPath[str]) -> Response[str]:
    """Shows what would run once more."""
    return await _ask(ctx, job_id, job_asks.requeue)


@post("/jobs/{job_id:str}/requeue", **permission(Permission.JOBS_WRITE, audit="job.requeue"))
async def requeue_job(
    ctx: NamedDependency[RequestContext], job_id: FromPath[str], data: FromForm[Answered]
) -> Response[Any]:
    """Completed, cancelled, dead -> ready; its result is cleared."""
    action = actions.requeue_job(ctx.action, job_id, action_id=f"requeue-{data.operation}")
    is_new = await carried_out(ctx, job_id, action, undone="put back", otherwise=asked_again(job_asks.requeue))
    told = "Put back: it runs once more as soon as a worker is free." if is_new else "The job was put back already."
    return ctx.redirect(f"/console/jobs/{job_id}", told)


@get("/jobs/{job_id:str}/cancel", **permission(Permission.JOBS_WRITE))
async def confirm_cancel_job(ctx: NamedDependency[RequestContext], job_id: FromPath[str]) -> Response[str]:
    """Shows what a cancellation means for the job as it stands."""
    return await _ask(ctx, job_id, job_asks.cancel)


@post("/jobs/{job_id:str}/cancel", **permission(Permission.JOBS_WRITE, audit="job.cancel"))
async def cancel_live_job(
    ctx: NamedDependency[RequestContext], job_id: FromPath[str], data: FromForm[Answered]
) -> Response[Any]:
    """Waiting -> cancelled; a running job is asked to stop, if that is what the operator was shown."""
    only = WAITING if data.state in WAITING else LIVE
    action = actions.cancel_job(ctx.action, job_id, action_id=f"cancel-{data.operation}", allowed_states=only)
    is_new = await carried_out(ctx, job_id, action, undone="cancelled", otherwise=asked_again(job_asks.cancel))
    runs = (await ctx.store.run(get_job(job_id))).state is JobState.RUNNING
    ctx.audit(asked_to_stop=runs)
    told = "Asked to stop: its worker hears of it within seconds." if runs else "Cancelled: the job will not run."
    return ctx.redirect(f"/console/jobs/{job_id}", told if is_new else "The job was cancelled already.")


@get("/jobs/{job_id:str}/delete", **permission(Permission.JOBS_WRITE))
async def confirm_delete(
    ctx: NamedDependency[RequestContext], job_reader: NamedDependency[JobReader], job_id: FromPath[str]
) -> Response[str]:
    """Shows what would be deleted."""
    snapshot = await ctx.snapshot()
    return await _question(
        ctx, job_asks.delete(await job_reader.get_job(job_id, with_deleted=True), snapshot.now), snapshot
    )


@post("/jobs/{job_id:str}/delete", **permission(Permission.JOBS_WRITE, audit="job.delete"))
async def delete_job(
    ctx: NamedDependency[RequestContext],
    job_reader: NamedDependency[JobReader],
    job_id: FromPath[str],
    data: FromForm[Answered],
) -> Response[Any]:
    """Deletes the job if it is still in the state that was shown. Erases a job that was shown as deleted."""
    erase = data.state == JobState.DELETED
    try:
        job = await job_reader.get_job(job_id, with_deleted=erase)
    except JobNotFound:
        if not data.state:
            raise
        return ctx.redirect("/console/jobs", f"Job {job_id} was deleted already.")
    action = actions.delete_kept_job(ctx.action, job_reader, job_id, allowed_states=data.shown(), erase=erase)
    await carried_out(ctx, job_id, action, undone="deleted", otherwise=asked_again(job_asks.delete))
    ctx.audit(queue=job.queue, type=job.type, state=job.state.value)
    return await redirect_after_delete(ctx, f"/console/queues/{job.queue}?state={job.state.value}", job)


@get("/jobs/{job_id:str}/restore", **permission(Permission.JOBS_WRITE, Permission.DLQ_WRITE))
async def confirm_restore(ctx: NamedDependency[RequestContext], job_id: FromPath[str]) -> Response[str]:
    """Shows the state that the job would return to."""
    snapshot = await ctx.snapshot()
    job = await ctx.store.run(get_job(job_id, with_deleted=True))
    actions.check_restore_permission(ctx.identity, job)
    return await _question(ctx, job_asks.restore(job, snapshot.now), snapshot)


@post("/jobs/{job_id:str}/restore", **permission(Permission.JOBS_WRITE, Permission.DLQ_WRITE, audit="job.restore"))
async def restore_job(
    ctx: NamedDependency[RequestContext], job_id: FromPath[str], data: FromForm[Answered]
) -> Response[Any]:
    """Returns a deleted job to the state that it had."""
    action = actions.restore_job(ctx.action, job_id, action_id=f"restore-{data.operation}")
    await carried_out(ctx, job_id, action, undone="restored", otherwise=asked_again(job_asks.restore))
    return ctx.redirect(f"/console/jobs/{job_id}", "Job restored.")


async def _ask(ctx: RequestContext, job_id: str, question: Question) -> Response[str]:
    snapshot = await ctx.snapshot()
    return await _question(ctx, question(await ctx.store.run(get_job(job_id)), snapshot.now), snapshot)


async def _question(ctx: RequestContext, page: Ask, snapshot: Snapshot, *, status: int = 200) -> Response[str]:
    place = PageInfo(f"{page.does} {page.id[:8]}", "jobs")
    return await ctx.render_dialog("pages/job/ask.html", page, place, snapshot, status=status)
