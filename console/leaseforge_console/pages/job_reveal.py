"""Masked values shown to somebody who says why: once, kept nowhere, and written down."""

from typing import Any

from litestar import Response, get, post
from litestar.di import NamedDependency
from litestar.params import FromPath

from leaseforge.validation import JSON
from leaseforge_api.jobs.reader import JobReader
from leaseforge_api.server.offload import content_size, run_sized
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_console.context import RequestContext
from leaseforge_console.layout import PageInfo
from leaseforge_console.pages.job_content import file_of
from leaseforge_console.views import job_reveal as view


@get("/jobs/{job_id:str}/reveal", **permission(Permission.PAYLOADS_REVEAL))
async def ask_to_reveal(
    ctx: NamedDependency[RequestContext], job_reader: NamedDependency[JobReader], job_id: FromPath[str]
) -> Response[str]:
    """Asks for a reason."""
    return await _ask(ctx, view.form(await job_reader.get_job(job_id, with_deleted=True)))


@post("/jobs/{job_id:str}/reveal", **permission(Permission.PAYLOADS_REVEAL, audit="job.reveal"))
async def reveal_job(
    ctx: NamedDependency[RequestContext], job_reader: NamedDependency[JobReader], job_id: FromPath[str]
) -> Response[Any]:
    """Shows payload and result with nothing masked, or sends one of them as a file."""
    form = await ctx.form()
    reason, whole = form.text("reason"), form.text("whole")
    job = await job_reader.get_job(job_id, with_deleted=True)
    if problem := view.problem_of(reason):
        return await _ask(ctx, view.form(job, reason, problem))
    ctx.audit(shown=whole if whole in view.WHOLE else "page")
    if whole == "payload":
        return await file_of(job.payload, job.content_type, job_id=job.id, what=whole, reveal=True)
    if whole == "result":
        return await file_of(job.result, JSON, job_id=job.id, what=whole, reveal=True)
    page = await run_sized(content_size(job), view.revealed, job, reason, ctx.audit_link())
    where = PageInfo(f"Job {job.id[:8]}, revealed", "jobs")
    return await ctx.render("pages/job/revealed.html", page, where, await ctx.snapshot())


async def _ask(ctx: RequestContext, form: view.RevealForm) -> Response[str]:
    where = PageInfo(f"Reveal job {form.id[:8]}", "jobs")
    status = 422 if form.problem else 200
    return await ctx.render("pages/job/reveal.html", form, where, await ctx.snapshot(), status=status)
