"""Edit and retry: the editor, the review of the changes, and the retry."""

import asyncio
import hashlib
from typing import Any

from litestar import Response, get, post
from litestar.params import FromPath

from leaseforge.core.queries.jobs import get_job
from leaseforge.model.jobs import Job, JobState
from leaseforge_api.action_access import confirms, performs
from leaseforge_auth.access.permissions import Permission
from leaseforge_console.context import Ctx, RequestContext
from leaseforge_console.job_detail import edit_views as views
from leaseforge_console.job_detail.action_routes import run_action
from leaseforge_console.job_detail.json_text import Fault
from leaseforge_console.layout import PageInfo
from leaseforge_control.actions import catalog
from leaseforge_control.actions.jobs import retry_job

_INFO = PageInfo("Edit and retry", "jobs")


@get("/jobs/{job_id:str}/edit", **confirms(catalog.JOB_RETRY))
async def edit_payload(ctx: Ctx, job_id: FromPath[str]) -> Response[str]:
    """Shows the payload in an editor."""
    return await _render_editor(ctx, await _read_job(ctx, job_id))


@post("/jobs/{job_id:str}/edit", **confirms(catalog.JOB_RETRY))
async def review_changes(ctx: Ctx, job_id: FromPath[str]) -> Response[str]:
    """Shows the changes or the error in the text. Stores nothing."""
    form, job = await ctx.form(), await _read_job(ctx, job_id)
    text = form.lines("payload")
    edit = await asyncio.to_thread(views.apply_edit, job, text, form.text("operation"))
    if isinstance(edit, Fault):
        return await _render_editor(ctx, job, text, edit)
    if form.text("step") == "back":
        return await _render_editor(ctx, job, text)
    page = {
        "job": job,
        "text": text,
        "diff": await asyncio.to_thread(views.compare, job, text),
        "is_changed": bool(edit),
    }
    return await ctx.render("job_detail/review.html", page, _INFO)


@post("/jobs/{job_id:str}/edit/retry", **performs(catalog.JOB_RETRY))
async def retry_edited(ctx: Ctx, job_id: FromPath[str]) -> Response[Any]:
    """Retries the job with the edited payload, unless the job has changed since."""
    form, job = await ctx.form(), await _read_job(ctx, job_id)
    text, revision, payload = form.lines("payload"), form.text("operation"), None
    # In any other state, the engine knows whether this same form has already retried the job.
    if job.state is JobState.DEAD:
        edit = await asyncio.to_thread(views.apply_edit, job, text, revision)
        if isinstance(edit, Fault):
            return await _render_editor(ctx, job, text, edit)
        payload = edit
    digest = hashlib.sha256(text.encode(errors="replace")).hexdigest()[:16]
    action = retry_job(ctx.action, job_id, queue=job.queue, action_id=f"{revision[:40]}-{digest}", payload=payload)
    return await run_action(ctx, job_id, action, "Job retried with the new payload." if payload else "Job retried.")


async def _read_job(ctx: RequestContext, job_id: str) -> Job:
    job = await ctx.store.run(get_job(job_id))
    ctx.identity.require(Permission.PAYLOADS_READ, job.queue)
    return job


async def _render_editor(
    ctx: RequestContext, job: Job, text: str | None = None, fault: Fault | None = None
) -> Response[str]:
    page = await asyncio.to_thread(views.build_editor, job, text, fault)
    status = 200 if fault is None else 409 if fault is views.JOB_CHANGED else 422
    return await ctx.render("job_detail/edit.html", page, _INFO, status=status)


routes = [edit_payload, review_changes, retry_edited]
