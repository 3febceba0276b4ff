"""Saved views: named searches that only their owner sees."""

from typing import Any
from urllib.parse import parse_qsl

from litestar import Response, get, post
from litestar.params import FromPath, FromQuery

from leaseforge.model.errors import BadInput
from leaseforge.model.query import parse_query
from leaseforge_api.action_access import performs
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_auth.accounts import saved_views
from leaseforge_console.jobs.views import jobs_path
from leaseforge_console.web.context import Ctx
from leaseforge_console.web.layout import PageInfo
from leaseforge_console.web.paths import HOME
from leaseforge_control.actions import catalog
from leaseforge_control.actions import views as actions

_SAVE = PageInfo("Save view", "jobs")


@get("/views", **permission(Permission.JOBS_READ))
async def list_views(ctx: Ctx) -> Response[str]:
    """Lists the user's views with their searches."""
    views = await saved_views.list_views(ctx.store, ctx.user)
    rows = [(view, dict(parse_qsl(view.query)).get("q")) for view in views]
    return await ctx.render("jobs/views.html", rows, PageInfo("Saved views", "jobs"))


@get("/views/new", **permission(Permission.JOBS_READ))
async def new_view(ctx: Ctx, q: FromQuery[str] = "") -> Response[str]:
    """Asks for the name."""
    return await ctx.render_dialog("jobs/save_view.html", {"q": str(parse_query(q)), "name": "", "error": ""}, _SAVE)


@post("/views", **performs(catalog.VIEW_SAVE))
async def save_view(ctx: Ctx) -> Response[Any]:
    """Saves a search under a name."""
    form = await ctx.form()
    query, name = parse_query(form.text("q")), form.text("name")
    try:
        saved_name = await actions.save_view(ctx.action, name, query)
    except BadInput as error:
        page = {"q": str(query), "name": name, "error": _describe(error)}
        return await ctx.render_dialog("jobs/save_view.html", page, _SAVE, status=422)
    return ctx.redirect(HOME + jobs_path(query), f"Saved the view {saved_name}.")


@post("/views/{view_id:str}/rename", **performs(catalog.VIEW_RENAME))
async def rename_view(ctx: Ctx, view_id: FromPath[str]) -> Response[Any]:
    """Renames one of the user's views."""
    try:
        name = await actions.rename_view(ctx.action, view_id, (await ctx.form()).text("name"))
    except BadInput as error:
        return ctx.refuse(f"{HOME}/views", _describe(error))
    return ctx.redirect(f"{HOME}/views", f"Renamed the view to {name}.")


@post("/views/{view_id:str}/delete", **performs(catalog.VIEW_DELETE))
async def delete_view(ctx: Ctx, view_id: FromPath[str]) -> Response[Any]:
    """Deletes one of the user's views."""
    await actions.delete_view(ctx.action, view_id)
    return ctx.redirect(f"{HOME}/views", "Deleted the view.")


def _describe(error: BadInput) -> str:
    return " ".join(f"The {problem.field} {problem.message}." for problem in error.problems)


routes = [list_views, new_view, save_view, rename_view, delete_view]
