"""Saved views of lists of jobs: kept, opened, renamed and deleted by whom they belong to."""

from datetime import UTC, datetime
from typing import Any

from litestar import Response, get, post
from litestar.di import NamedDependency
from litestar.params import FromPath

from leaseforge.errors import BadInput, FieldProblem
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_auth.accounts.saved_views import delete_view, list_views, rename_view, save_view
from leaseforge_console.context import RequestContext
from leaseforge_console.forms import FormData
from leaseforge_console.layout import PageInfo
from leaseforge_console.pages.asked import asked_jobs
from leaseforge_console.paths import HOME
from leaseforge_console.views import list_tools as view
from leaseforge_console.views.asked import Asked
from leaseforge_console.views.chosen import JobList

LISTS = (Permission.JOBS_READ, Permission.DELAYED_READ, Permission.DLQ_READ)
"""Whoever may read a list of jobs may keep views of it."""


@get("/views", **permission(*LISTS))
async def show_views(ctx: NamedDependency[RequestContext]) -> Response[str]:
    """All views somebody saved."""
    page = view.views(await list_views(ctx.store, ctx.user))
    place = PageInfo("Saved views", "jobs")
    return await ctx.render("pages/saved_views.html", page, place, await ctx.snapshot())


@post("/views", **permission(*LISTS, audit="view.save"))
async def keep_view(ctx: NamedDependency[RequestContext]) -> Response[Any]:
    """Keeps a list's filter under a name and shows the list with it."""
    sent = await ctx.form()
    list_, asked = _list_of(sent), await _asked_of(sent)
    view.wanted(list_, asked, datetime.now(UTC))  # Raises BadInput for an invalid search.
    query = asked.query()
    path = f"{HOME}{view.PATHS[list_]}{query}"
    try:
        kept = await save_view(
            ctx.store,
            ctx.user,
            list_name=list_.value,
            name=sent.text("name"),
            query=query.removeprefix("?"),
        )
    except BadInput as error:
        return ctx.refuse(path, f"The view was not saved. {_told(error)}")
    ctx.audit(list=kept.list, name=kept.name)
    return ctx.redirect(path, f"Saved the view {kept.name}.")


@post("/views/{view_id:str}/rename", **permission(*LISTS, audit="view.rename"))
async def give_name(ctx: NamedDependency[RequestContext], view_id: FromPath[str]) -> Response[Any]:
    """Gives a view another name."""
    sent = await ctx.form()
    try:
        name = await rename_view(ctx.store, ctx.user, view_id, sent.text("name"))
    except BadInput as error:
        return ctx.refuse(f"{HOME}/views", f"The view keeps its name. {_told(error)}")
    return ctx.redirect(f"{HOME}/views", f"The view is called {name} now.")


@post("/views/{view_id:str}/delete", **permission(*LISTS, audit="view.delete"))
async def forget_view(ctx: NamedDependency[RequestContext], view_id: FromPath[str]) -> Response[Any]:
    """Forgets a view; the jobs it showed are not touched."""
    await delete_view(ctx.store, ctx.user, view_id)
    return ctx.redirect(f"{HOME}/views", "Deleted the view. No job was touched.")


def _list_of(sent: FormData) -> JobList:
    try:
        return JobList(sent.text("list"))
    except ValueError as error:
        raise BadInput([FieldProblem("list", f"must be one of {', '.join(JobList)}")]) from error


async def _asked_of(sent: FormData) -> Asked:
    """The filter, checked as the list itself would."""
    names = ("q", "queue", "group", "type", "tag", "text", "operation", "within")
    return await asked_jobs(in_state=sent.text("state"), **{name: sent.text(name) for name in names})


def _told(error: BadInput) -> str:
    return " ".join(f"Its {problem.field} {problem.message}." for problem in error.problems)
