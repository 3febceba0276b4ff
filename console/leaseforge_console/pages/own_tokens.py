"""One's own API tokens: made and shown once, revoked."""

from typing import Any

from litestar import Response, get, post
from litestar.di import NamedDependency
from litestar.params import FromPath

from leaseforge.errors import BadInput, FieldProblem
from leaseforge_api.actions.tokens import create_token
from leaseforge_auth.access.permissions import Permission, Role
from leaseforge_auth.access.route_access import any_identity
from leaseforge_auth.errors import TokenNameTaken
from leaseforge_auth.tokens.api_tokens import ApiTokens, TokenKind
from leaseforge_console.context import RequestContext
from leaseforge_console.forms import FormData, by_field
from leaseforge_console.layout import PageInfo
from leaseforge_console.paths import ACCOUNT
from leaseforge_console.views import credentials as view

PLACE = PageInfo("New API token", "account")


@get("/account/tokens/new", **any_identity())
async def ask_for_token(ctx: NamedDependency[RequestContext]) -> Response[str]:
    """The form."""
    return await _ask(ctx, view.TokenSent(), {})


@post("/account/tokens/new", **any_identity(audit="token.create"))
async def make_token(ctx: NamedDependency[RequestContext], api_tokens: NamedDependency[ApiTokens]) -> Response[str]:
    """Makes a token and shows it, in this answer and never again."""
    sent = _read(await ctx.form())
    mine, _ = await api_tokens.listed(ctx.user, offset=0)
    if sent.kind is TokenKind.PERSONAL and any(token.name == sent.name and token.kind is sent.kind for token in mine):
        # Whoever presses twice means one token.
        taken = {"name": "You have a token of this name: choose another, or revoke that one first."}
        return await _ask(ctx, sent, taken, status=409)
    try:
        made = await create_token(
            ctx.action,
            api_tokens,
            name=sent.name,
            kind=sent.kind,
            roles=sent.role,
            permissions=sent.permissions,
            ttl_s=_seconds(sent.lifetime),
        )
    except BadInput as error:
        return await _ask(ctx, sent, by_field(error))
    except TokenNameTaken as error:
        return await _ask(ctx, sent, {"name": f"{str(error).capitalize()}."}, status=409)
    page, counts = view.token_made(sent.name, made), await ctx.layout_snapshot()
    return await ctx.render("pages/account/token.html", page, PLACE, counts, status=201)


@get("/account/tokens/{token_id:str}/revoke", **any_identity())
async def confirm_revoke(
    ctx: NamedDependency[RequestContext], api_tokens: NamedDependency[ApiTokens], token_id: FromPath[str]
) -> Response[str]:
    """Shows which token would end."""
    [row] = view.own_token_rows([await api_tokens.show(token_id, owner=ctx.user)])
    page = view.Revocation(row, row.path, "/account")
    counts = await ctx.layout_snapshot()
    place = PageInfo("Revoke an API token", "account")
    return await ctx.render("pages/account/revoke.html", page, place, counts)


@post("/account/tokens/{token_id:str}/revoke", **any_identity(audit="token.revoke"))
async def revoke_token(
    ctx: NamedDependency[RequestContext], api_tokens: NamedDependency[ApiTokens], token_id: FromPath[str]
) -> Response[Any]:
    """Ends one of one's own tokens at once, on every server."""
    await api_tokens.revoke(token_id, owner=ctx.user)
    return ctx.redirect(ACCOUNT, "Revoked the token: it opens nothing any more.")


def _read(form: FormData) -> view.TokenSent:
    kinds = form.choices("kind", TokenKind)
    return view.TokenSent(
        form.text("name").strip(),
        kinds[0] if kinds else TokenKind.PERSONAL,
        form.choices("role", Role)[:1],
        form.choices("permissions", Permission),
        form.text("lifetime"),
    )


def _seconds(lifetime: str) -> int | None:
    if lifetime == view.NEVER:
        return None
    if lifetime not in view.LIFETIMES:
        raise BadInput([FieldProblem("expires_in_seconds", "choose one of these")])
    return int(lifetime)


async def _ask(
    ctx: RequestContext, sent: view.TokenSent, problems: dict[str, str], *, status: int = 422
) -> Response[str]:
    page = view.token_form(ctx.identity, sent, problems)
    counts = await ctx.layout_snapshot()
    status = status if problems else 200
    return await ctx.render("pages/account/new_token.html", page, PLACE, counts, status=status)
