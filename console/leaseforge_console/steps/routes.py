"""One step of a job, and the answers to its wait."""

from collections.abc import Awaitable
from heapq import nsmallest
from typing import Any

from litestar import Response, get, post
from litestar.params import FromPath, FromQuery
from msgspec import Struct

from leaseforge.core.queries.jobs import get_job
from leaseforge.core.queries.steps import list_steps
from leaseforge.model.errors import BadInput
from leaseforge.model.jobs import Job
from leaseforge.model.states import ENDED, ResultCode
from leaseforge.model.steps import MAX_STEPS, SignalConflict, SignalTooLate, StepKind, StepNotFound
from leaseforge.model.validation import JSON
from leaseforge_api.action_access import confirms, performs
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_console.formatting import payloads
from leaseforge_console.job_detail.action_routes import describe_state, read_mark, render_unavailable, run_action
from leaseforge_console.job_detail.effects import list_effects
from leaseforge_console.leases.views import find_unstopped
from leaseforge_console.steps.signals import describe_field, read_signal
from leaseforge_console.steps.views import describe_step, is_open, needs_correction
from leaseforge_console.web.context import Ctx, RequestContext
from leaseforge_console.web.forms import FromForm, by_field
from leaseforge_console.web.layout import PageInfo
from leaseforge_console.web.paths import HOME
from leaseforge_control.actions import catalog
from leaseforge_control.actions import steps as actions
from leaseforge_control.jobs.offload import run_sized
from leaseforge_control.reads.reader import VisibleStep

_STEP = "/jobs/{job_id:str}/steps/{number:int}"
_INFO = PageInfo("Step", "jobs")
_MAX_LISTED_CHILDREN = 200


class DecisionForm(Struct, frozen=True):
    """The answer to an approval. The audit log reads `reason` itself."""

    approved: bool


@get(_STEP, **permission(Permission.JOBS_READ))
async def show_step(ctx: Ctx, job_id: FromPath[str], number: FromPath[int]) -> Response[str]:
    """Shows a step with its value, error or children."""
    job, found = await _read_step(ctx, job_id, number)
    has_value = found.step.kind is not StepKind.APPROVAL  # the note has the decision
    value = found.value if has_value else None
    shown = await run_sized(len(value), payloads.show, value, JSON) if value else None
    snapshot = await ctx.snapshot()
    summary = describe_step(job, found.step, snapshot.now)
    page = {
        "job": job,
        "step": found.step,
        "summary": summary,
        "children": nsmallest(
            _MAX_LISTED_CHILDREN, found.step.children, key=lambda child: (not child.error, child.state == "completed")
        ),
        "value": shown,
        "is_hidden": has_value and found.is_hidden,
    }
    return await ctx.render_dialog("steps/show.html", page, _INFO, snapshot)


@get(f"{_STEP}/decision", **confirms(catalog.STEP_DECIDE))
async def confirm_decision(
    ctx: Ctx, job_id: FromPath[str], number: FromPath[int], approved: FromQuery[bool] = True
) -> Response[str]:
    """Repeats the question and asks for a reason."""
    return await _confirm(ctx, job_id, number, "decision", StepKind.APPROVAL, approved=approved)


@post(f"{_STEP}/decision", **performs(catalog.STEP_DECIDE))
async def decide(ctx: Ctx, job_id: FromPath[str], number: FromPath[int], data: FromForm[DecisionForm]) -> Response[Any]:
    """Approves or rejects."""
    action = actions.decide_step(ctx.action, job_id, number, approved=data.approved)
    return await _answer(ctx, job_id, action, "Approved." if data.approved else "Rejected.")


@get(f"{_STEP}/signal", **confirms(catalog.JOB_SIGNAL))
async def confirm_signal(ctx: Ctx, job_id: FromPath[str], number: FromPath[int]) -> Response[str]:
    """Asks for the value."""
    return await _confirm(ctx, job_id, number, "signal", StepKind.SIGNAL)


@post(f"{_STEP}/signal", **performs(catalog.JOB_SIGNAL))
async def send_signal(ctx: Ctx, job_id: FromPath[str], number: FromPath[int]) -> Response[Any]:
    """Sends the signal. After an error in the value, the dialog keeps what was typed."""
    form = await ctx.form()
    step = (await _read_step(ctx, job_id, number))[1].step
    message = "Signal replaced. Retry the job to continue." if step.rejection else "Signal sent."
    try:
        value = read_signal(form.lines("value"), step)
        return await _answer(ctx, job_id, actions.signal_job(ctx.action, job_id, form.text("name"), value), message)
    except BadInput as problem:
        typed = {
            "text": form.lines("value"),
            "error": " ".join(by_field(problem).values()),
            "reason": form.text("reason"),
        }
    return await _confirm(ctx, job_id, number, "signal", StepKind.SIGNAL, status=422, **typed)


@get(f"{_STEP}/skip", **confirms(catalog.STEP_SKIP))
async def confirm_skip(ctx: Ctx, job_id: FromPath[str], number: FromPath[int]) -> Response[str]:
    """Explains what the task gets."""
    return await _confirm(ctx, job_id, number, "skip")


@post(f"{_STEP}/skip", **performs(catalog.STEP_SKIP))
async def skip(ctx: Ctx, job_id: FromPath[str], number: FromPath[int]) -> Response[Any]:
    """Ends the wait now."""
    return await _answer(ctx, job_id, actions.skip_step(ctx.action, job_id, number), "Wait skipped.")


@get(f"{_STEP}/retry", **confirms(catalog.JOB_REQUEUE))
async def confirm_retry_from(ctx: Ctx, job_id: FromPath[str], number: FromPath[int]) -> Response[str]:
    """Lists the steps that run again. The form goes to the job's own retry or requeue."""
    job = await ctx.reader.run(get_job(job_id))
    if job.state not in ENDED:
        return await render_unavailable(ctx, job_id, describe_state(job.state))
    steps = (await ctx.reader.run(list_steps(job_id, queue=job.queue, limit=MAX_STEPS))).items
    again = [step for step in steps if step.number >= number]
    if not again or again[0].number != number:
        raise StepNotFound(job_id, number)
    is_still_running = find_unstopped(job, await ctx.snapshot())
    page = {"job": job, "again": again, "kept": len(steps) - len(again), "is_still_running": is_still_running}
    page["mark"] = await read_mark(ctx.store, job)
    page["effects"] = await ctx.store.run(list_effects(job, "retry"))
    return await ctx.render_dialog("steps/confirm_retry.html", page, _INFO)


async def _read_step(ctx: RequestContext, job_id: str, number: int) -> tuple[Job, VisibleStep]:
    job = await ctx.reader.get_job(job_id, with_deleted=True)
    return job, await ctx.reader.get_step(job, number)


async def _confirm(
    ctx: RequestContext, job_id: str, number: int, verb: str, kind: str = "", *, status: int = 200, **more: object
) -> Response[str]:
    """Shows the dialog for an open wait, or says what has become of it."""
    job, found = await _read_step(ctx, job_id, number)
    step = found.step
    if step.kind is StepKind.RUN or kind not in ("", step.kind):
        raise StepNotFound(job_id, number, kind or "wait")
    snapshot = await ctx.snapshot()
    if not is_open(job, step, snapshot.now) and not (verb == "signal" and needs_correction(job, step)):
        note = payloads.visible(describe_step(job, step, snapshot.now).note)
        return await render_unavailable(ctx, job_id, f"The job no longer waits at this step. {note}")
    page = {"job": job, "step": step, "verb": verb, "text": "", "error": "", "reason": "", **more}
    page["field"] = describe_field([step])
    return await ctx.render_dialog("steps/confirm.html", page, _INFO, snapshot, status=status)


async def _answer(ctx: RequestContext, job_id: str, action: Awaitable[ResultCode], message: str) -> Response[Any]:
    try:
        return await run_action(ctx, job_id, action, message)
    except SignalConflict:
        return ctx.refuse(f"{HOME}/jobs/{job_id}", "This step already has another answer. Nothing was changed.")
    except SignalTooLate:
        return ctx.refuse(f"{HOME}/jobs/{job_id}", "The job no longer waits at this step. Nothing was changed.")


routes = [
    show_step,
    confirm_decision,
    decide,
    confirm_signal,
    send_signal,
    confirm_skip,
    skip,
    confirm_retry_from,
]
