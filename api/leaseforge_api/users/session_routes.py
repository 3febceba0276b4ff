"""Routes for the caller's own browser sessions."""

from litestar import Router, delete, get, post
from litestar.di import NamedDependency
from litestar.params import FromPath

from leaseforge_api.action_access import performs
from leaseforge_api.users.schemas import Session, session
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.route_access import any_identity
from leaseforge_auth.accounts.users import Users
from leaseforge_auth.sessions.sessions import Sessions
from leaseforge_control.actions import catalog
from leaseforge_control.actions.context import ActionContext
from leaseforge_control.actions.users import end_session, log_out_user


@get("/", summary="List your sessions", **any_identity(logged_in=True))
async def index(identity: NamedDependency[Identity], sessions: NamedDependency[Sessions]) -> list[Session]:
    """Up to 50 of your browser sessions, newest first."""
    return [session(one) for one in await sessions.listed(identity.username)]


@delete("/{session_id:str}", summary="End your session", **performs(catalog.OWN_SESSION_REVOKE, logged_in=True))
async def revoke(
    session_id: FromPath[str], context: NamedDependency[ActionContext], users: NamedDependency[Users]
) -> None:
    """Ends one of your sessions."""
    await end_session(context, users, context.identity.username, session_id)


@post("/end-all", summary="Log out everywhere", status_code=204, **performs(catalog.OWN_USER_LOGOUT, logged_in=True))
async def end_all(context: NamedDependency[ActionContext], users: NamedDependency[Users]) -> None:
    """Ends all your sessions, access tokens (including this one) and personal API tokens."""
    await log_out_user(context, users, context.identity.username)


sessions_router = Router("/sessions", route_handlers=[index, revoke, end_all], tags=["sessions"])
