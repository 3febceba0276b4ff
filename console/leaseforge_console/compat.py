"""Redirects the console links of the first release (c396510e) to today's pages."""

from typing import Any
from urllib.parse import quote, urlencode

from litestar import Request, get
from litestar.params import FromPath
from litestar.response import Redirect

from leaseforge.compat.search import LINK_PARAMETERS, query_from_link
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge_auth.access.route_access import any_identity
from leaseforge_console.paths import HOME

_MOVED = {
    "/find": "/search",
    "/palette": "/search/options",
    "/dead": "/failed",
    "/dead/purge": "/failed",
}
_LISTS = {
    "/dead/jobs": ("dead", "/jobs"),
    **{
        f"/export/{name}.{format}": (name, f"/export/jobs.{format}")
        for name in ("dead", "delayed")
        for format in ("csv", "jsonl")
    },
}
_FILTERED = {
    **{path: ("jobs", path) for path in ("/jobs", "/export/jobs.csv", "/export/jobs.jsonl")},
    "/delayed": ("delayed", "/jobs"),
}
"""Pages that still exist, but take their filter as `q`."""


async def redirect_old_filters(request: Request[Any, Any, Any]) -> Redirect | None:
    """Runs before each page. Without it, a list would ignore `?state=` and show or export all jobs."""
    target = _FILTERED.get(_path(request))
    if target is None or LINK_PARAMETERS.isdisjoint(request.query_params):
        return None
    return _redirect_list(request, *target)


@get(list(_LISTS), **any_identity())
async def redirect_old_list(request: Request[Any, Any, Any]) -> Redirect:
    """Leads to the list or export of the same jobs."""
    return _redirect_list(request, *_LISTS[_path(request)])


@get(list(_MOVED), **any_identity())
async def redirect_old_page(request: Request[Any, Any, Any]) -> Redirect:
    """Leads to the same page at its new address."""
    queue = request.query_params.get("queue")
    return _redirect(request, _MOVED[_path(request)], f"queue:{queue}" if queue else request.query_params.get("q", ""))


@get(["/dead/{job_id:str}/delete", "/delayed/{job_id:str}/cancel"], **any_identity())
async def redirect_old_confirmation(request: Request[Any, Any, Any], job_id: FromPath[str]) -> Redirect:
    """Leads to the same confirmation on the job's page."""
    return _redirect(request, f"/jobs/{quote(job_id, safe='')}/{_path(request).rpartition('/')[2]}", "")


def _redirect_list(request: Request[Any, Any, Any], list_name: str, path: str) -> Redirect:
    parameters = request.query_params
    if parameters.get("q"):
        raise BadInput([FieldProblem("q", "cannot be combined with the filters that it replaces")])
    kept = {"payloads": parameters["payloads"]} if "payloads" in parameters else {}
    return _redirect(request, path, str(query_from_link(list_name, parameters)), **kept)


def _redirect(request: Request[Any, Any, Any], path: str, q: str, **more: str) -> Redirect:
    query = urlencode(({"q": q} if q else {}) | more)
    return Redirect(f"{request.app.state.root_path}{HOME}{path}{'?' if query else ''}{query}", status_code=302)


def _path(request: Request[Any, Any, Any]) -> str:
    return request.scope["path"].removeprefix(HOME).rstrip("/")


routes = [redirect_old_list, redirect_old_page, redirect_old_confirmation]
