"""A queue's cap, rate and retention: the form, what it would change, and the change."""

from typing import Any
from urllib.parse import urlencode

from litestar import Response, get, post
from litestar.di import NamedDependency
from litestar.params import FromPath

from leaseforge.errors import BadInput
from leaseforge.queries.queues import get_queue
from leaseforge_api.actions.queues import configure_queue
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_console import htmx
from leaseforge_console.context import RequestContext
from leaseforge_console.forms import FormData, by_field
from leaseforge_console.layout import PageInfo
from leaseforge_console.views import queue_settings as view
from leaseforge_console.views.queue_limits import told


@get("/queues/{queue:str}/settings", **permission(Permission.QUEUES_WRITE))
async def show_settings(ctx: NamedDependency[RequestContext], queue: FromPath[str]) -> Response[str]:
    """The form; an address with values in it shows those."""
    typed = _asked(ctx)
    page = view.form(await ctx.store.run(get_queue(queue)), typed if ctx.request.query_params else None)
    return await _form(ctx, page)


@get("/queues/{queue:str}/settings/review", **permission(Permission.QUEUES_WRITE))
async def review_settings(ctx: NamedDependency[RequestContext], queue: FromPath[str]) -> Response[str]:
    """Old and new beside each other; the form again where something is wrong with it. Changes nothing."""
    info = await ctx.store.run(get_queue(queue))
    typed = _asked(ctx)
    try:
        changes = view.changed(info, view.read_form(typed))
    except BadInput as error:
        return await _form(ctx, view.form(info, typed, by_field(error)), status=422)
    if not changes:
        return await _form(ctx, view.form(info, typed, note="These are the values it has already."))
    back = f"/queues/{queue}/settings?{urlencode(list(ctx.request.query_params.multi_items()))}"
    return await _review(ctx, view.review(info, changes, back=back))


@post("/queues/{queue:str}/settings", **permission(Permission.QUEUES_WRITE, audit="queue.configure"))
async def change_settings(ctx: NamedDependency[RequestContext], queue: FromPath[str]) -> Response[Any]:
    """Changes what was shown, unless somebody else changed it meanwhile."""
    sent = await ctx.form()
    before, after = view.read_review(sent)
    info = await ctx.store.run(get_queue(queue))
    is_stale = any(getattr(info.limits, name) != value for name, value in before.items())
    again = view.review(
        info,
        after,
        back=f"/queues/{queue}/settings",
        word=sent.text("word"),
        problem="Somebody else changed these settings meanwhile. Look at them again." if is_stale else None,
    )
    if again.is_refused:
        return await _review(ctx, again)
    await configure_queue(ctx.action, queue, after)
    return ctx.redirect(f"/console/queues/{queue}", f"Changed {queue}: {told(after)}.")


def _asked(ctx: RequestContext) -> FormData:
    return FormData([(name, value) for name, value in ctx.request.query_params.multi_items() if isinstance(value, str)])


async def _form(ctx: RequestContext, page: view.Form, *, status: int = 200) -> Response[str]:
    place = PageInfo(f"Settings of {page.queue}", "queues")
    return await ctx.render("pages/queues/settings.html", page, place, await ctx.snapshot(), status=status)


async def _review(ctx: RequestContext, page: view.Review) -> Response[str]:
    place, status = PageInfo(f"Change {page.queue}?", "queues"), 422 if page.is_refused else 200
    response = await ctx.render("pages/queues/settings_review.html", page, place, await ctx.snapshot(), status=status)
    if page.is_refused:
        response.headers.update(htmx.replace_headers("#main"))
    return response
