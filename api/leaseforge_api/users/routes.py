"""Routes that list, create, change and delete users, and end their sessions."""

from typing import Any

from litestar import Request, Response, Router, delete, get, patch, post
from litestar.params import FromPath, JSONBody
from msgspec import UNSET

from leaseforge_api.action_access import performs
from leaseforge_api.dependencies import ActionCtx, PageDep, SessionsDep, UsersDep
from leaseforge_api.paging import PageResponse
from leaseforge_api.redaction import redact, sent_fields
from leaseforge_api.users.schemas import Account, Session, UserChangeRequest, UserRequest, account, session
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.access.route_access import permission
from leaseforge_control.actions import catalog
from leaseforge_control.actions.users import change_user, create_user, delete_user, end_session, log_out_user


@get("/", summary="List users", **permission(Permission.USERS_READ))
async def index(users: UsersDep, page: PageDep) -> PageResponse[Account]:
    """All accounts by name."""
    found, total = await users.listed(offset=page.offset, limit=page.limit)
    return page.response([account(info) for info in found], total)


@post("/", summary="Create a user", **performs(catalog.USER_CREATE, status_code=201))
async def create(
    data: JSONBody[UserRequest], request: Request[Any, Any, Any], context: ActionCtx, users: UsersDep
) -> Response[Account]:
    """Creates an account."""
    await create_user(
        context,
        users,
        data.username,
        roles=data.roles,
        password=data.password,
        ends_at=data.ends_at,
        queues=data.queues,
    )
    location = f"{request.app.state.root_path}/api/users/{data.username}"
    return Response(account(await users.show(data.username)), status_code=201, headers={"Location": location})


@get("/{username:str}", summary="Show a user", **permission(Permission.USERS_READ))
async def show(username: FromPath[str], users: UsersDep) -> Account:
    """One account."""
    return account(await users.show(username))


@patch("/{username:str}", summary="Change a user", **performs(catalog.USER_CHANGE))
async def change(
    username: FromPath[str], data: JSONBody[UserChangeRequest], context: ActionCtx, users: UsersDep
) -> Account:
    """Changes roles, queues, password or end date, or disables the account. Its sessions and access tokens end."""
    await change_user(
        context,
        users,
        username,
        roles=None if data.roles is UNSET else data.roles,
        disabled=None if data.disabled is UNSET else data.disabled,
        password=None if data.password is UNSET else data.password,
        ends_at=data.ends_at,
        queues=data.queues,
    )
    response = account(await users.show(username))
    return redact(response, context.identity, Permission.USERS_READ, keep=("username", "disabled", *sent_fields(data)))


@delete("/{username:str}", summary="Delete a user", **performs(catalog.USER_DELETE, status_code=204))
async def remove(username: FromPath[str], context: ActionCtx, users: UsersDep) -> None:
    """Deletes an account with its sessions, access tokens and personal API tokens."""
    await delete_user(context, users, username)


@post("/{username:str}/logout", summary="Log a user out everywhere", **performs(catalog.USER_LOGOUT, status_code=204))
async def log_out_everywhere(username: FromPath[str], context: ActionCtx, users: UsersDep) -> None:
    """Ends all sessions, access tokens and personal API tokens of an account at once."""
    await log_out_user(context, users, username)


@get("/{username:str}/sessions", summary="List a user's sessions", **permission(Permission.USERS_READ))
async def sessions_of(username: FromPath[str], users: UsersDep, sessions: SessionsDep) -> list[Session]:
    """Up to 50 browser sessions of an account, newest first."""
    info = await users.show(username)
    return [session(one) for one in await sessions.listed(info.username)]


@delete(
    "/{username:str}/sessions/{session_id:str}",
    summary="End a user's session",
    **performs(catalog.SESSION_REVOKE, status_code=204),
)
async def revoke_session(
    username: FromPath[str], session_id: FromPath[str], context: ActionCtx, users: UsersDep
) -> None:
    """Ends one session of an account."""
    await end_session(context, users, username, session_id)


users_router = Router(
    "/users",
    route_handlers=[index, create, show, change, remove, log_out_everywhere, sessions_of, revoke_session],
    tags=["users"],
)
