"""Everybody's API tokens, and their end."""

from typing import Any

from litestar import Response, get, post
from litestar.di import NamedDependency
from litestar.params import FromPath, FromQuery

from leaseforge import limits
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_auth.tokens.api_tokens import ApiTokens
from leaseforge_console.context import RequestContext
from leaseforge_console.layout import PageInfo
from leaseforge_console.views import credentials
from leaseforge_console.views import users as view

PLACE = PageInfo("API tokens", "users")


@get("/tokens", **permission(Permission.TOKENS_READ))
async def show_tokens(
    ctx: NamedDependency[RequestContext], api_tokens: NamedDependency[ApiTokens], offset: FromQuery[int] = 0
) -> Response[str]:
    """All API tokens, the newest first."""
    offset = min(max(offset, 0), limits.MAX_OFFSET)
    found, total = await api_tokens.listed(None, offset=offset, limit=view.PAGE_SIZE)
    may_revoke = ctx.identity.can(Permission.TOKENS_WRITE)
    page = view.tokens_page(found, total, offset=offset, may_revoke=may_revoke)
    return await ctx.render("pages/tokens/index.html", page, PLACE, await ctx.snapshot())


@get("/tokens/{token_id:str}/revoke", **permission(Permission.TOKENS_WRITE))
async def confirm_revoke(
    ctx: NamedDependency[RequestContext], api_tokens: NamedDependency[ApiTokens], token_id: FromPath[str]
) -> Response[str]:
    """Shows which token would end."""
    [row] = credentials.token_rows([await api_tokens.show(token_id)], may_revoke=True)
    page = credentials.Revocation(row, row.path, "/tokens")
    place, snapshot = PageInfo("Revoke an API token", "users"), await ctx.snapshot()
    return await ctx.render("pages/account/revoke.html", page, place, snapshot)


@post("/tokens/{token_id:str}/revoke", **permission(Permission.TOKENS_WRITE, audit="token.revoke"))
async def revoke_token(
    ctx: NamedDependency[RequestContext], api_tokens: NamedDependency[ApiTokens], token_id: FromPath[str]
) -> Response[Any]:
    """Ends a token at once, on every server."""
    await api_tokens.revoke(token_id, owner=None)
    told = "Revoked the token: it opens nothing any more."
    return ctx.redirect(ctx.page_behind_dialog("/console/tokens"), told)
