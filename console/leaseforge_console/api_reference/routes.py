"""The interactive API reference."""

from typing import Any

from litestar import MediaType, Request, Response, get

from leaseforge_api.openapi.routes import openapi_json
from leaseforge_api.server.response_sender import INLINE_IMAGES
from leaseforge_auth.access.route_access import any_identity
from leaseforge_console.web.context import Ctx
from leaseforge_console.web.layout import PageInfo


@get("/api", **any_identity(**{INLINE_IMAGES: True}))
async def show_api(ctx: Ctx) -> Response[str]:
    """Shows Swagger UI. Its requests use a bearer token, never the session."""
    return await ctx.render("api_reference/index.html", None, PageInfo("API", "api"))


@get("/api/openapi.json", sync_to_thread=True, **any_identity())
def send_openapi(request: Request[Any, Any, Any]) -> Response[bytes]:
    """Returns the OpenAPI document to a browser that has a session but no token."""
    return Response(openapi_json(request.app), media_type=MediaType.JSON)


routes = [show_api, send_openapi]
