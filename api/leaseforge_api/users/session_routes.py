"""Routes for the caller's own browser sessions."""

from litestar import Router, delete, get, post
from litestar.params import FromPath

from leaseforge_api.action_access import performs
from leaseforge_api.dependencies import ActionCtx, IdentityDep, SessionsDep, UsersDep
from leaseforge_api.users.schemas import Session, session
from leaseforge_auth.access.route_access import any_identity
from leaseforge_control.actions import catalog
from leaseforge_control.actions.users import end_session, log_out_user


@get("/", summary="List your sessions", **any_identity(logged_in=True))
async def index(identity: IdentityDep, sessions: SessionsDep) -> list[Session]:
    """Up to 50 of your browser sessions, newest first."""
    return [session(one) for one in await sessions.listed(identity.username)]


@delete(
    "/{session_id:str}",
    summary="End your session",
    **performs(catalog.OWN_SESSION_REVOKE, status_code=204, logged_in=True),
)
async def revoke(session_id: FromPath[str], context: ActionCtx, users: UsersDep) -> None:
    """Ends one of your sessions."""
    await end_session(context, users, context.identity.username, session_id)


@post("/end-all", summary="Log out everywhere", **performs(catalog.OWN_USER_LOGOUT, status_code=204, logged_in=True))
async def end_all(context: ActionCtx, users: UsersDep) -> None:
    """Ends all your sessions, access tokens (including this one) and personal API tokens."""
    await log_out_user(context, users, context.identity.username)


sessions_router = Router("/sessions", route_handlers=[index, revoke, end_all], tags=["sessions"])
