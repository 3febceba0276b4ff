"""The page about the API: every route, tried out in the browser with a token of one's own."""

from typing import Any

from litestar import MediaType, Request, Response, get
from litestar.di import NamedDependency

from leaseforge_api.openapi.routes import openapi_json
from leaseforge_api.server.edge import INLINE_IMAGES
from leaseforge_auth.access.route_access import any_identity
from leaseforge_console.context import RequestContext
from leaseforge_console.layout import PageInfo


@get("/api", **any_identity(**{INLINE_IMAGES: True}))
async def show_api(ctx: NamedDependency[RequestContext]) -> Response[str]:
    """Shows the API's description. What is tried from there goes to the API with a bearer token, never the session."""
    return await ctx.render("pages/api.html", None, PageInfo("API", "api"), await ctx.layout_snapshot())


@get("/api/openapi.json", sync_to_thread=True, **any_identity())
def send_openapi(request: Request[Any, Any, Any]) -> Response[bytes]:
    """The OpenAPI document, for the page above: it has a session and no token."""
    return Response(openapi_json(request.app), media_type=MediaType.JSON)
