"""Actions on accounts: create, change, delete, end sessions."""

from collections.abc import Sequence
from datetime import datetime

from msgspec import UNSET, UnsetType

from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.store.call import replicated
from leaseforge_auth.access.permissions import Role
from leaseforge_auth.accounts.store import AccountInfo, count_accounts
from leaseforge_auth.accounts.users import Users, end_date_ms
from leaseforge_auth.errors import UserNotFound
from leaseforge_control.actions.context import ActionContext
from leaseforge_control.instants import instant, instant_or_none


async def create_user(
    context: ActionContext,
    users: Users,
    username: str,
    *,
    roles: Sequence[Role],
    password: str,
    is_temporary: bool = False,
    ends_at: datetime | None = None,
    queues: Sequence[str] | None = None,
) -> None:
    """Creates an account. Raises NotPermitted, BadInput, UsernameTaken, TooBusy."""
    context.set_target(username)
    context.note(username=username, roles=[*roles])
    if queues is not None:
        context.note(queues=queues)
    if ends_at is not None:
        context.note(ends_at=instant(ends_at))
    await users.create(
        username,
        roles=roles,
        password=password,
        is_temporary=is_temporary,
        origin="cli" if context.identity.kind == "cli" else "api",
        ends_at_ms=end_date_ms(ends_at),
        queues=queues,
        by=context.identity,
    )


async def change_user(
    context: ActionContext,
    users: Users,
    username: str,
    *,
    roles: Sequence[Role] | None = None,
    queues: Sequence[str] | UnsetType | None = UNSET,
    disabled: bool | None = None,
    password: str | None = None,
    is_temporary: bool = False,
    ends_at: datetime | UnsetType | None = UNSET,
    expected_epoch: int | None = None,
) -> None:
    """Changes the given values. A new value ends sessions and access tokens. Raises the errors of `Users.change`."""
    if roles is None and queues is UNSET and disabled is None and password is None and ends_at is UNSET:
        raise BadInput([FieldProblem("", "needs at least one of roles, queues, disabled, password and ends_at")])
    account = await _read_target(context, users, username)
    # Noted first, so that a refusal shows what was tried.
    before = {"roles": [*account.roles], "disabled": account.is_disabled, "queues": account.queues or "all"}
    given = {"roles": None if roles is None else [*roles], "disabled": disabled}
    after: dict[str, object] = {name: value for name, value in given.items() if value is not None}
    if queues is not UNSET and (queues or account.queues):
        after["queues"] = queues or "all"
    if after:
        context.note(before={name: before[name] for name in after}, after=after)
    if ends_at is not UNSET:
        context.note(ends_at=instant_or_none(ends_at))
    if password is not None:
        context.note(new_password=True)
    await users.change(
        username,
        roles=roles,
        queues=queues,
        disabled=disabled,
        password=password,
        is_temporary=is_temporary,
        ends_at_ms=None if ends_at is UNSET else end_date_ms(ends_at),
        expected_epoch=expected_epoch,
        by=context.identity,
    )


async def delete_user(context: ActionContext, users: Users, username: str) -> None:
    """Deletes an account with its sessions and personal tokens. Raises the errors of `Users.delete`."""
    try:
        await _read_target(context, users, username)
    except UserNotFound:
        # The request may repeat a deletion that no replica has confirmed.
        await context.store.run(replicated(count_accounts()))
    await users.delete(username, by=context.identity)


async def log_out_user(
    context: ActionContext, users: Users, username: str, *, expected_epoch: int | None = None
) -> None:
    """Ends all sessions, access tokens and personal API tokens of an account."""
    await _read_target(context, users, username)
    await users.log_out_everywhere(username, expected_epoch=expected_epoch, by=context.identity)


async def end_session(context: ActionContext, users: Users, username: str, session_id: str) -> None:
    """Ends one session of an account. Raises NotPermitted, UserNotFound, SessionNotFound."""
    await users.end_session(username, session_id, by=context.identity)


async def _read_target(context: ActionContext, users: Users, username: str) -> AccountInfo:
    """Reads an account, and names it in the audit entry with its stored spelling. Raises UserNotFound."""
    account = await users.show(username)
    context.set_target(account.username)
    return account
