"""The account page: the user's own password, sessions and preferences."""

from collections.abc import Mapping
from typing import Any

from litestar import Response, get, post
from litestar.di import NamedDependency
from litestar.params import FromPath

from leaseforge.model.errors import BadInput
from leaseforge_api.action_access import performs
from leaseforge_api.dependencies import ApiTokensDep, SessionsDep, UsersDep
from leaseforge_auth.access.route_access import any_identity
from leaseforge_auth.accounts.password_login import PasswordLogin
from leaseforge_auth.audit.action import action_of
from leaseforge_auth.errors import NotAuthenticated, TryAgainLater
from leaseforge_auth.sessions.sessions import Sessions
from leaseforge_console.formatting.filters import duration
from leaseforge_console.users.views import UserPage
from leaseforge_console.web import htmx
from leaseforge_console.web.context import Ctx, RequestContext
from leaseforge_console.web.forms import by_field
from leaseforge_console.web.layout import PageInfo
from leaseforge_console.web.paths import ACCOUNT, login_path
from leaseforge_control.actions import catalog
from leaseforge_control.actions.users import end_session, log_out_user


@get("/account", **any_identity())
async def show_account(
    ctx: Ctx,
    password_login: NamedDependency[PasswordLogin],
    users: UsersDep,
    sessions: SessionsDep,
    api_tokens: ApiTokensDep,
) -> Response[str]:
    """Shows the user's permissions, sessions and API tokens."""
    user = await users.show(ctx.user)
    tokens, _ = await api_tokens.listed(ctx.user, offset=0)
    page = UserPage(
        user,
        await sessions.listed(ctx.user),
        sessions.public_id(ctx.request.auth),
        tokens,
        is_managed_by_provider=users.is_managed_by_provider(user),
        can_use_password=await password_login.can_use_password(user),
    )
    return await ctx.render("account/index.html", page, PageInfo("Account", "account"))


@get("/account/password", **any_identity())
async def show_password_form(ctx: Ctx) -> Response[str]:
    """Shows the form."""
    return await _password_form(ctx, {}, 200)


@post("/account/password", **any_identity(audit="password.change"))
async def change_password(
    ctx: Ctx,
    password_login: NamedDependency[PasswordLogin],
    users: UsersDep,
    sessions: SessionsDep,
    client_address: NamedDependency[str],
) -> Response[Any]:
    """Changes the password. All sessions end, and this browser gets a new one."""
    form = await ctx.form()
    try:
        account = await password_login.check_password(
            ctx.user,
            form.text("current"),
            address=client_address,
            host=ctx.request.headers.get("host", ""),
            action=action_of(ctx.request),
        )
        if account is None:
            return await _password_form(ctx, {"current": "Wrong password."}, 422)
        if form.text("new") != form.text("again"):
            return await _password_form(ctx, {"again": "The passwords do not match."}, 422)
        account = await users.set_own_password(account, form.text("new"))
    except TryAgainLater as error:
        message = f"{str(error).capitalize()}. Try again in {duration(error.retry_after_s)}."
        return await _password_form(ctx, {"current": message}, 429)
    except BadInput as error:
        return await _password_form(ctx, by_field(error), 422)
    session = await sessions.create(account, address=client_address, agent=ctx.request.headers.get("user-agent", ""))
    if session is None:
        raise NotAuthenticated("the account has changed: sign in again")
    message = "Password changed. Your other sessions were signed out."
    response = ctx.redirect(ACCOUNT, message, csrf_token=session.csrf_token)
    response.cookies.append(sessions.cookie.with_value(session.id))
    return response


@post("/account/sessions/{session_id:str}/end", **performs(catalog.OWN_SESSION_REVOKE))
async def end_own_session(ctx: Ctx, users: UsersDep, sessions: SessionsDep, session_id: FromPath[str]) -> Response[Any]:
    """Ends one session, which may be the current one."""
    await end_session(ctx.action, users, ctx.user, session_id)
    if session_id == sessions.public_id(ctx.request.auth):
        return _redirect_to_login(ctx, sessions)
    return ctx.redirect(ACCOUNT, "Ended the session.")


@get("/account/logout", **any_identity())
async def confirm_sign_out(ctx: Ctx) -> Response[str]:
    """Shows the dialog."""
    return await ctx.render_dialog("account/confirm_logout.html", None, PageInfo("Sign out everywhere", "account"))


@post("/account/logout", **performs(catalog.OWN_USER_LOGOUT))
async def sign_out_everywhere(ctx: Ctx, users: UsersDep, sessions: SessionsDep) -> Response[Any]:
    """Ends all of the user's sessions, access tokens and personal API tokens."""
    await log_out_user(ctx.action, users, ctx.user)
    return _redirect_to_login(ctx, sessions)


def _redirect_to_login(ctx: RequestContext, sessions: Sessions) -> Response[Any]:
    return htmx.redirect(ctx.request, ctx.console.settings.root_path, login_path(None), [sessions.cookie.removed()])


async def _password_form(ctx: RequestContext, errors: Mapping[str, str], status: int) -> Response[str]:
    return await ctx.render("account/password.html", errors, PageInfo("Change password", "account"), status=status)


routes = [show_account, show_password_form, change_password, end_own_session, confirm_sign_out, sign_out_everywhere]
