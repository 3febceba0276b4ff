"""The page "Dead letters": dead jobs, grouped by error."""

from dataclasses import replace
from typing import Any

from litestar import Response, get, post
from litestar.params import FromQuery

from leaseforge.core.queries.error_groups import read_largest_groups
from leaseforge.core.queries.jobs import Page
from leaseforge.features.bulk.actions import list_operations
from leaseforge.features.bulk.error_titles import add_messages
from leaseforge.features.bulk.model import REPLAY_ACTIONS, BulkState
from leaseforge.model.error_group import ErrorGroup
from leaseforge.model.errors import BadInput
from leaseforge.model.states import JobState
from leaseforge.store.async_store import Store
from leaseforge_api.action_access import performs
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_console.bulk.routes import read_results
from leaseforge_console.bulk.views import OperationView
from leaseforge_console.dead import views
from leaseforge_console.dead.search import ErrorSearch, parse_search
from leaseforge_console.jobs.routes import describe_search_error
from leaseforge_console.web.context import Ctx
from leaseforge_console.web.forms import MAX_TEXT
from leaseforge_console.web.layout import PageInfo
from leaseforge_console.web.list_parameters import refuse_unknown
from leaseforge_console.web.live import LivePage
from leaseforge_control.actions import catalog
from leaseforge_control.actions.queues import mark_error_group
from leaseforge_control.live.poller import Topic
from leaseforge_control.live.snapshot import Snapshot

MAX_GROUPS = 1_000
MAX_TRIALS = 3
_INFO = PageInfo("Dead letters", "failed")
_Data = tuple[Page[ErrorGroup], list[OperationView]]


async def _load(store: Store, _snapshot: Snapshot, queue: str | None) -> _Data:
    groups = await store.run(read_largest_groups(queue, limit=MAX_GROUPS))
    paused = await store.run(list_operations([BulkState.PAUSED]))
    retries = [each for each in paused.items if each.order.action in REPLAY_ACTIONS]
    trials = [each for each in retries if OperationView(each).is_trial_over][:MAX_TRIALS]
    return groups, [await read_results(store, await store.run(add_messages(each))) for each in trials]


@get(["/failed", "/dlq"], before_request=refuse_unknown(), **permission(Permission.DLQ_READ))
async def list_errors(ctx: Ctx, q: FromQuery[str] = "", offset: FromQuery[int] = 0) -> Response[Any]:
    """Lists the error groups, and the test retries that wait for a decision."""
    text = q.strip()[:MAX_TEXT]
    try:
        search = parse_search(text)
    except BadInput as error:
        page = replace(views.build(Page((), 0, 0, 0), [], ErrorSearch(text), 0), error=describe_search_error(error)[1])
        return await ctx.render("dead/index.html", page, _INFO, status=400)

    ctx.identity.require_queues(*search.filter_query.values("queue"))

    def build(snapshot: Snapshot, data: _Data) -> views.FailedPage:
        return replace(views.build(*data, search, offset), has_dead_jobs=snapshot.total(JobState.DEAD) > 0)

    topic = Topic(_load, (search.queue,))
    return await ctx.render_live("dead/index.html", LivePage(topic, _INFO, build))


@post("/failed/known", **performs(catalog.DLQ_MARK_KNOWN))
async def mark_known(ctx: Ctx) -> Response[Any]:
    """Marks an error group as known."""
    form = await ctx.form()
    await mark_error_group(ctx.action, form.text("queue"), form.text("group"), known=True)
    return ctx.redirect(ctx.current_page(), "Marked as known.")


routes = [list_errors, mark_known]
