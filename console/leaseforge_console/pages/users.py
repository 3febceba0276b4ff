"""The Users page, one user's page, and changes that leave the account in place."""

from typing import Any

from litestar import Response, get, post
from litestar.di import NamedDependency
from litestar.params import FromPath, FromQuery

from leaseforge import limits
from leaseforge.errors import BadInput
from leaseforge_api.actions.users import change_user, create_user
from leaseforge_auth.access.permissions import Permission, Role
from leaseforge_auth.access.route_access import permission
from leaseforge_auth.accounts.users import Users, generated_password
from leaseforge_auth.errors import LastAdministrator, UsernameTaken
from leaseforge_auth.sessions.sessions import Sessions
from leaseforge_auth.tokens.api_tokens import ApiTokens
from leaseforge_console.context import RequestContext
from leaseforge_console.forms import by_field
from leaseforge_console.layout import PageInfo
from leaseforge_console.views import users as view

PLACE = PageInfo("Users", "users")
NEW = PageInfo("New user", "users")


@get("/users", **permission(Permission.USERS_READ))
async def show_users(
    ctx: NamedDependency[RequestContext], users: NamedDependency[Users], offset: FromQuery[int] = 0
) -> Response[str]:
    """All accounts by name."""
    offset = min(max(offset, 0), limits.MAX_OFFSET)
    found, total = await users.listed(offset=offset, limit=view.PAGE_SIZE)
    page = view.users_page(found, total, offset=offset)
    return await ctx.render("pages/users/index.html", page, PLACE, await ctx.snapshot())


@get("/new-user", **permission(Permission.USERS_WRITE))
async def ask_for_user(ctx: NamedDependency[RequestContext]) -> Response[str]:
    """The form. Its address is no user's: any word below /users could be a name."""
    page = view.new_user()
    return await ctx.render("pages/users/new.html", page, NEW, await ctx.snapshot())


@post("/new-user", **permission(Permission.USERS_WRITE, audit="user.create"))
async def make_user(ctx: NamedDependency[RequestContext], users: NamedDependency[Users]) -> Response[str]:
    """Makes an account with a generated password and shows it, in this answer and never again."""
    form = await ctx.form()
    username, roles = form.text("username").strip(), form.choices("roles", Role)
    password = generated_password()
    problems: dict[str, str] = {}
    status = 422
    try:
        await create_user(ctx.action, users, username, roles=roles, password=password)
    except BadInput as error:
        problems = by_field(error)
    except UsernameTaken as error:
        problems, status = {"username": f"{str(error).capitalize()}."}, 409
    snapshot = await ctx.snapshot()
    if problems:
        again = view.new_user(username, roles, problems)
        return await ctx.render("pages/users/new.html", again, NEW, snapshot, status=status)
    page = view.PasswordMade(username, password, is_new=True)
    return await ctx.render("pages/users/password.html", page, NEW, snapshot, status=201)


@get("/users/{username:str}", **permission(Permission.USERS_READ))
async def show_user(
    ctx: NamedDependency[RequestContext],
    users: NamedDependency[Users],
    sessions: NamedDependency[Sessions],
    api_tokens: NamedDependency[ApiTokens],
    username: FromPath[str],
) -> Response[str]:
    """One account with its sessions and tokens."""
    return await _show(ctx, users, sessions, api_tokens, username)


@post("/users/{username:str}/roles", **permission(Permission.USERS_WRITE, audit="user.change"))
async def change_roles(
    ctx: NamedDependency[RequestContext],
    users: NamedDependency[Users],
    sessions: NamedDependency[Sessions],
    api_tokens: NamedDependency[ApiTokens],
    username: FromPath[str],
) -> Response[Any]:
    """Gives an account other roles; its sessions and access tokens end at once."""
    form = await ctx.form()
    roles = form.choices("roles", Role)
    try:
        await change_user(ctx.action, users, username, roles=roles, expected_epoch=form.epoch())
    except LastAdministrator as error:
        problem = f"{str(error)[:1].upper()}{str(error)[1:]}."
        return await _show(ctx, users, sessions, api_tokens, username, problem=problem)
    now = ", ".join(roles) or "no role"
    told = f"{username} is {now} now, and has to log in again."
    return ctx.redirect(f"/console/users/{username}", told)


@post("/users/{username:str}/enable", **permission(Permission.USERS_WRITE, audit="user.change"))
async def enable_user(
    ctx: NamedDependency[RequestContext], users: NamedDependency[Users], username: FromPath[str]
) -> Response[Any]:
    """Lets a disabled account in again."""
    epoch = (await ctx.form()).epoch()
    await change_user(ctx.action, users, username, disabled=False, expected_epoch=epoch)
    return ctx.redirect(f"/console/users/{username}", f"Enabled {username}.")


@post(
    "/users/{username:str}/sessions/{session_id:str}/end", **permission(Permission.USERS_WRITE, audit="session.revoke")
)
async def end_session(
    ctx: NamedDependency[RequestContext],
    users: NamedDependency[Users],
    username: FromPath[str],
    session_id: FromPath[str],
) -> Response[Any]:
    """Ends one session of an account at once."""
    await users.end_session(username, session_id, by=ctx.identity)
    told = f"Ended the session: that browser of {username} has to log in again."
    return ctx.redirect(f"/console/users/{username}", told)


async def _show(
    ctx: RequestContext, users: Users, sessions: Sessions, api_tokens: ApiTokens, username: str, *, problem: str = ""
) -> Response[str]:
    identity = ctx.identity
    info = await users.show(username)
    tokens = (await api_tokens.listed(username, offset=0))[0] if identity.can(Permission.TOKENS_READ) else ()
    page = view.user_page(
        info,
        await sessions.listed(username),
        tokens,
        identity,
        this_session=sessions.public_id(ctx.request.auth),
        problem=problem,
    )
    place, snapshot = PageInfo(username, "users"), await ctx.snapshot()
    status = 409 if problem else 200
    return await ctx.render("pages/users/show.html", page, place, snapshot, status=status)
