"""What ends an account's way in, each asked for first: disable, new password, log out everywhere, delete."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import Any

from litestar import Response, get, post
from litestar.di import NamedDependency
from litestar.params import FromPath

from leaseforge_api.actions.users import change_user
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_auth.accounts.users import Users, generated_password
from leaseforge_auth.errors import LastAdministrator
from leaseforge_auth.tokens.api_tokens import ApiTokens, TokenKind
from leaseforge_console.context import RequestContext
from leaseforge_console.layout import PageInfo
from leaseforge_console.views import users as view

_LAST = "This is the last enabled administrator: create another one first."


@get("/users/{username:str}/disable", **permission(Permission.USERS_WRITE))
async def confirm_disable(
    ctx: NamedDependency[RequestContext], users: NamedDependency[Users], username: FromPath[str]
) -> Response[str]:
    """Says what disabling means."""
    return await _ask(ctx, users, username, view.ask_disable)


@post("/users/{username:str}/disable", **permission(Permission.USERS_WRITE, audit="user.change"))
async def disable_user(
    ctx: NamedDependency[RequestContext], users: NamedDependency[Users], username: FromPath[str]
) -> Response[Any]:
    """Keeps an account out; its sessions and access tokens end at once."""
    epoch = (await ctx.form()).epoch()
    try:
        await change_user(ctx.action, users, username, disabled=True, expected_epoch=epoch)
    except LastAdministrator:
        return await _ask(ctx, users, username, view.ask_disable, problem=_LAST, status=409)
    return ctx.redirect(f"/console/users/{username}", f"Disabled {username}.")


@get("/users/{username:str}/password", **permission(Permission.USERS_WRITE))
async def confirm_password(
    ctx: NamedDependency[RequestContext], users: NamedDependency[Users], username: FromPath[str]
) -> Response[str]:
    """Says what a new password ends."""
    return await _ask(ctx, users, username, view.ask_password)


@post("/users/{username:str}/password", **permission(Permission.USERS_WRITE, audit="user.change"))
async def make_password(
    ctx: NamedDependency[RequestContext], users: NamedDependency[Users], username: FromPath[str]
) -> Response[str]:
    """Generates a password and shows it, in this answer and never again."""
    password, epoch = generated_password(), (await ctx.form()).epoch()
    await change_user(ctx.action, users, username, password=password, expected_epoch=epoch)
    page, place = view.PasswordMade(username, password, is_new=False), PageInfo(username, "users")
    return await ctx.render("pages/users/password.html", page, place, await ctx.snapshot())


@get("/users/{username:str}/logout", **permission(Permission.USERS_WRITE))
async def confirm_logout(
    ctx: NamedDependency[RequestContext], users: NamedDependency[Users], username: FromPath[str]
) -> Response[str]:
    """Says what would end."""
    return await _ask(ctx, users, username, view.ask_logout)


@post("/users/{username:str}/logout", **permission(Permission.USERS_WRITE, audit="user.logout"))
async def log_out_everywhere(
    ctx: NamedDependency[RequestContext], users: NamedDependency[Users], username: FromPath[str]
) -> Response[Any]:
    """Ends all sessions, access tokens and personal API tokens of an account."""
    epoch = (await ctx.form()).epoch()
    await users.log_out_everywhere(username, expected_epoch=epoch, by=ctx.identity)
    return ctx.redirect(f"/console/users/{username}", f"Logged {username} out everywhere.")


@get("/users/{username:str}/delete", **permission(Permission.USERS_WRITE))
async def confirm_delete(
    ctx: NamedDependency[RequestContext],
    users: NamedDependency[Users],
    api_tokens: NamedDependency[ApiTokens],
    username: FromPath[str],
) -> Response[str]:
    """Says what would be gone, and asks for the name."""
    return await _ask(ctx, users, username, await _ask_delete(api_tokens, username))


@post("/users/{username:str}/delete", **permission(Permission.USERS_WRITE, audit="user.delete"))
async def delete_user(
    ctx: NamedDependency[RequestContext],
    users: NamedDependency[Users],
    api_tokens: NamedDependency[ApiTokens],
    username: FromPath[str],
) -> Response[Any]:
    """Removes an account once its name was typed."""
    known = (await users.show(username)).username
    if (await ctx.form()).text("word").strip() != known:
        told = f"Type {known} to confirm."
        return await _ask(ctx, users, known, await _ask_delete(api_tokens, known), problem=told, status=422)
    try:
        await users.delete(known, by=ctx.identity)
    except LastAdministrator:
        return await _ask(ctx, users, known, await _ask_delete(api_tokens, known), problem=_LAST, status=409)
    return ctx.redirect("/console/users", f"Deleted {known}.")


async def _ask_delete(api_tokens: ApiTokens, username: str) -> Callable[[str], view.Confirmation]:
    """The question before a deletion, with the service tokens that outlive the account."""
    tokens, _ = await api_tokens.listed(username, offset=0)
    return partial(view.ask_delete, service_tokens=[token.name for token in tokens if token.kind is TokenKind.SERVICE])


async def _ask(
    ctx: RequestContext,
    users: Users,
    username: str,
    question: Callable[[str], view.Confirmation],
    *,
    problem: str = "",
    status: int = 200,
) -> Response[str]:
    """The confirmation; asked again in its place when something was wrong with it."""
    info = await users.show(username)
    page = replace(question(info.username), epoch=info.epoch, problem=problem)
    place, snapshot = PageInfo(page.title, "users"), await ctx.snapshot()
    return await ctx.render_dialog("pages/users/confirm.html", page, place, snapshot, status=status)
