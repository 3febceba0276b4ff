"""Changes the queue, the priority or the time of one waiting job. A dead job can move too."""

import uuid
from typing import Any

from litestar import Response, get, post
from litestar.di import NamedDependency
from litestar.handlers import HTTPRouteHandler
from litestar.params import FromPath

from leaseforge.core.queries.jobs import get_job
from leaseforge.features.bulk.model import BulkAction, BulkChange, BulkRequest, BulkState
from leaseforge.model.errors import BadInput, FieldProblem, QueueNotFound, TooManyOwnOperations
from leaseforge.model.jobs import Job
from leaseforge.model.query import JobQuery
from leaseforge.model.states import JobState
from leaseforge_api.action_access import confirms, performs
from leaseforge_auth.audit.action import action_of
from leaseforge_auth.errors import QueueNotPermitted
from leaseforge_console.bulk.forms import CHANGE_FIELDS, read_change
from leaseforge_console.bulk.routes import refuse_operation, wait_for_operation
from leaseforge_console.formatting.filters import when
from leaseforge_console.job_detail.action_routes import (
    ActionForm,
    describe_state,
    list_or,
    read_mark,
    redirect_after_action,
    refuse_if_changed,
    render_unavailable,
    run_action,
)
from leaseforge_console.job_detail.effects import list_effects
from leaseforge_console.web.context import Ctx, RequestContext
from leaseforge_console.web.forms import by_field
from leaseforge_console.web.layout import PageInfo
from leaseforge_console.web.paths import HOME
from leaseforge_control.actions import bulk, catalog, jobs
from leaseforge_control.background.wakeup import WakeupEvent

_RULES = {
    BulkAction.MOVE: catalog.JOB_MOVE,
    BulkAction.REPRIORITISE: catalog.JOB_REPRIORITISE,
    BulkAction.RESCHEDULE: catalog.JOB_RESCHEDULE,
}


def _routes(action: BulkAction) -> tuple[HTTPRouteHandler, HTTPRouteHandler]:
    path, field = f"/jobs/{{job_id:str}}/{action}", CHANGE_FIELDS[action]

    @get(path, **confirms(_RULES[action]))
    async def confirm(ctx: Ctx, job_id: FromPath[str]) -> Response[str]:
        return await _render(ctx, await ctx.reader.run(get_job(job_id)), action)

    @post(path, **performs(_RULES[action]))
    async def submit(ctx: Ctx, job_id: FromPath[str], bulk_wakeup: NamedDependency[WakeupEvent]) -> Response[Any]:
        form, job = await ctx.form(), await ctx.reader.run(get_job(job_id))
        jobs.authorize_found(ctx.action, job)
        value, action_id = form.text(field).strip(), ActionForm(form.text("operation")).action_id(action)
        is_moved = action is BulkAction.MOVE and job.queue == value
        if not is_moved and (refusal := await refuse_if_changed(ctx, job_id, action_id)):
            return refusal
        try:
            change = read_change(field, value)
            if action is BulkAction.MOVE:
                return await _move(ctx, job, change, bulk_wakeup)
            return await _change(ctx, job, change, action_id)
        except QueueNotPermitted as error:
            status, text = 403, await ctx.explain_refusal(error)
        except TooManyOwnOperations as error:
            return refuse_operation(ctx, error)
        except QueueNotFound:
            status, text = 422, "This queue does not exist."
        except BadInput as error:
            status, text = 422, " ".join(by_field(error).values())
        return await _render(ctx, job, action, status=status, value=value, error=text, reason=form.text("reason"))

    return confirm, submit


def _is_shown_as_dead(ctx: RequestContext, job: Job) -> bool:
    """A move retries a dead job, so it must not take one that has died since the user saw it."""
    return job.state is JobState.DEAD and ctx.request.query_params.get("state") == JobState.DEAD


async def _render(
    ctx: RequestContext, job: Job, action: BulkAction, *, status: int = 200, **typed: str
) -> Response[str]:
    if job.state not in catalog.WAITING and not (action is BulkAction.MOVE and _is_shown_as_dead(ctx, job)):
        return await render_unavailable(ctx, job.id, describe_state(job.state), status=status)
    snapshot = await ctx.snapshot()
    queues = [each.name for each in snapshot.queues if each.name != job.queue]
    page = {
        "job": job,
        "verb": action,
        "field": CHANGE_FIELDS[action],
        "queues": queues,
        "mark": await read_mark(ctx.store, job),
    }
    page |= {"value": "", "error": "", "reason": "", "effects": await ctx.store.run(list_effects(job, action)), **typed}
    return await ctx.render_dialog(
        "job_detail/change.html", page, PageInfo("Change job", "jobs"), snapshot, status=status
    )


async def _change(ctx: RequestContext, job: Job, change: BulkChange, action_id: str) -> Response[Any]:
    if change.priority is not None:
        action = jobs.reprioritise_job(ctx.action, job.id, action_id=action_id, priority=change.priority)
        return await run_action(ctx, job.id, action, f"Priority changed to {change.priority}.")
    now = (await ctx.snapshot()).now
    action = jobs.reschedule_job(ctx.action, job.id, action_id=action_id, at=change.at)
    return await run_action(ctx, job.id, action, f"Job rescheduled to {when(change.at or now, now)}.")


async def _move(ctx: RequestContext, job: Job, change: BulkChange, wakeup: WakeupEvent) -> Response[Any]:
    """Only an operation can take a job to another queue. This one runs at once, without a second confirmation."""
    back = list_or(ctx, f"{HOME}/jobs/{job.id}")
    if job.queue == change.to_queue:
        return ctx.redirect(back, f"The job is already in {job.queue}.")
    if job.has_steps or job.members:
        raise BadInput([FieldProblem("to_queue", "a job with steps, or the final job of a batch, cannot move")])
    operation_id, query = uuid.uuid4().hex, JobQuery().narrow(queue=job.queue, id=job.id)
    if _is_shown_as_dead(ctx, job):
        query = query.narrow(state=job.state)
    request = BulkRequest(BulkAction.MOVE, query, ctx.user, change=change, reason=ctx.action.reason)
    await bulk.create_operation(ctx.action, operation_id, request, wakeup=wakeup)
    operation = await wait_for_operation(ctx.store, operation_id, BulkState.COLLECTING)
    if operation.state is BulkState.READY:
        await bulk.run_operation(ctx.action, operation_id, wakeup=wakeup)
        operation = await wait_for_operation(ctx.store, operation_id, BulkState.RUNNING)
    if operation.counts.done:
        return redirect_after_action(ctx, job.id, f"Job moved to {change.to_queue}.")
    if operation.state is BulkState.DONE:
        return ctx.refuse(back, "The job no longer waits, or it has received a signal. Nothing was changed.")
    if not operation.run:
        action_of(ctx.request).refused()
    return ctx.redirect(f"{HOME}/operations/{operation_id}")


routes = [route for action in _RULES for route in _routes(action)]
