"""Edit and retry: the editor, the review of the changes, and the retry of a dead or a waiting job."""

import asyncio
import hashlib
from typing import Any

from litestar import Response, get, post
from litestar.params import FromPath

from leaseforge.core.queries.jobs import get_job
from leaseforge.core.transitions.actions.new_payload import changes_key
from leaseforge.model.errors import InvalidTransition
from leaseforge.model.jobs import Job
from leaseforge.model.states import JobState, ResultCode
from leaseforge_api.action_access import confirms, performs
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.audit.action import action_of
from leaseforge_console.job_detail import edit_views as views
from leaseforge_console.job_detail.action_routes import run_action
from leaseforge_console.job_detail.effects import list_effects
from leaseforge_console.job_detail.json_text import Fault
from leaseforge_console.web.context import Ctx, RequestContext
from leaseforge_console.web.layout import PageInfo
from leaseforge_console.web.paths import HOME
from leaseforge_console.web.payload_schema import check_schema, describe_mismatches, is_sent_anyway
from leaseforge_control.actions import catalog
from leaseforge_control.actions.jobs import edit_job, retry_job

_INFO = PageInfo("Edit and retry", "jobs")


@get("/jobs/{job_id:str}/edit", **confirms(catalog.JOB_RETRY))
async def edit_payload(ctx: Ctx, job_id: FromPath[str]) -> Response[str]:
    """Shows the payload in an editor."""
    job = await _read_job(ctx, job_id)
    if job.waits_for_retry:
        ctx.identity.require(Permission.DELAYED_WRITE, job.queue)
    return await _render_editor(ctx, job)


@post("/jobs/{job_id:str}/edit", **confirms(catalog.JOB_RETRY))
async def review_changes(ctx: Ctx, job_id: FromPath[str]) -> Response[str]:
    """Shows the changes or the error in the text. Stores nothing."""
    form, job = await ctx.form(), await _read_job(ctx, job_id)
    text = form.lines("payload")
    edit = await _apply_edit(ctx, job, text, form.text("operation"))
    if isinstance(edit, Fault):
        return await _render_editor(ctx, job, text, edit)
    if form.text("step") == "back":
        return await _render_editor(ctx, job, text)
    page = {
        "job": job,
        "version": _version_of(ctx, job),
        "text": text,
        "diff": await asyncio.to_thread(views.compare, job, text),
        "is_changed": bool(edit),
        "is_sent_anyway": is_sent_anyway(form),
        "effects": await ctx.store.run(list_effects(job, "retry" if job.state is JobState.DEAD else "promote")),
    }
    return await ctx.render("job_detail/review.html", page, _INFO)


@post("/jobs/{job_id:str}/edit/retry", **performs(catalog.JOB_RETRY))
async def retry_edited(ctx: Ctx, job_id: FromPath[str]) -> Response[Any]:
    """Retries the job with the edited payload, unless the job has changed since."""
    form, job = await ctx.form(), await _read_job(ctx, job_id)
    text, revision, payload = form.lines("payload"), form.text("operation"), None
    # In any other state, the engine knows whether this same form has already retried the job.
    if job.state is JobState.DEAD:
        edit = await _apply_edit(ctx, job, text, revision)
        if isinstance(edit, Fault):
            return await _render_editor(ctx, job, text, edit)
        payload = edit
    action = retry_job(ctx.action, job_id, queue=job.queue, action_id=_action_id(revision, text), payload=payload)
    return await run_action(ctx, job_id, action, "Job retried with the new payload." if payload else "Job retried.")


@post("/jobs/{job_id:str}/edit/run", **performs(catalog.JOB_EDIT))
async def run_edited(ctx: Ctx, job_id: FromPath[str]) -> Response[Any]:
    """Runs a job that waits for a retry with the edited payload, unless its payload has changed since."""
    form, job = await ctx.form(), await _read_job(ctx, job_id)
    text, version = form.lines("payload"), form.text("operation")
    edit = await _apply_edit(ctx, job, text, version)
    if isinstance(edit, Fault) and edit is not views.JOB_CHANGED:
        return await _render_editor(ctx, job, text, edit)
    try:
        # If the job has changed, the engine knows whether this same form has changed it.
        result = await edit_job(
            ctx.action,
            job_id,
            queue=job.queue,
            action_id=_action_id(version, text),
            payload=edit if isinstance(edit, bytes) else job.payload or b"",
            is_seen=lambda stored: edit is not views.JOB_CHANGED and stored.payload == job.payload,
        )
    except InvalidTransition as error:
        action_of(ctx.request).refused()
        job = await _read_job(ctx, job_id)
        is_running = error.state == JobState.RUNNING and version == _version_of(ctx, job)
        return await _render_editor(ctx, job, text, views.JOB_RUNS if is_running else views.JOB_CHANGED)
    message = "The job is due now with the new payload." if edit else "The job is due now."
    return ctx.redirect(f"{HOME}/jobs/{job_id}", message if result is ResultCode.OK else "This was already done.")


def _action_id(version: str, text: str) -> str:
    return f"{version[:40]}-{hashlib.sha256(text.encode(errors='replace')).hexdigest()[:16]}"


def _version_of(ctx: RequestContext, job: Job) -> str:
    return views.version_of(job, ctx.request.app.state.payload_digest_key)


async def _apply_edit(ctx: RequestContext, job: Job, text: str, version: str) -> bytes | Fault | None:
    """Returns the new payload, None for the same one, or the reason to refuse it."""
    edit = await asyncio.to_thread(views.apply_edit, job, text, is_seen=version == _version_of(ctx, job))
    if isinstance(edit, Fault):
        return edit
    if mismatches := await check_schema(ctx.store, await ctx.form(), job.type, edit or job.payload or b""):
        return Fault(describe_mismatches(mismatches), is_mismatch=True)
    is_key_changed = edit is not None and await ctx.store.run(changes_key(job, edit))
    return views.KEY_CHANGED if is_key_changed else edit


async def _read_job(ctx: RequestContext, job_id: str) -> Job:
    job = await ctx.store.run(get_job(job_id))
    ctx.identity.require(Permission.PAYLOADS_READ, job.queue)
    return job


async def _render_editor(
    ctx: RequestContext, job: Job, text: str | None = None, fault: Fault | None = None
) -> Response[str]:
    page = await asyncio.to_thread(views.build_editor, job, _version_of(ctx, job), text, fault)
    status = 200 if fault is None else 409 if fault in (views.JOB_CHANGED, views.JOB_RUNS) else 422
    return await ctx.render("job_detail/edit.html", page, _INFO, status=status)


routes = [edit_payload, review_changes, retry_edited, run_edited]
