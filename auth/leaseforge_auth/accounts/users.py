"""User management: create, change, disable and delete accounts. Each change ends the account's sessions and tokens.

`by` is the caller. Callers cannot manage accounts that have more permissions than they have. `by=None` has no such
limit and is for the command line.
"""

import secrets
from collections.abc import Sequence
from datetime import datetime

from msgspec import UNSET, UnsetType

from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.jobs import ResultCode
from leaseforge.store.async_store import Store
from leaseforge.store.call import Call
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.permissions import Role, permissions_of
from leaseforge_auth.access.queues import Queues, check_queues
from leaseforge_auth.accounts.names import is_same_person
from leaseforge_auth.accounts.password_login import USERNAME, USERNAME_RULE, resolve_username
from leaseforge_auth.accounts.passwords import Passwords, password_problem
from leaseforge_auth.accounts.store import (
    Account,
    AccountInfo,
    Origin,
    account_info,
    change_account,
    create_account,
    delete_account,
    list_accounts,
    read_account,
)
from leaseforge_auth.errors import (
    LastAdministrator,
    NoPassword,
    NotPermitted,
    SessionNotFound,
    UserChanged,
    UserFromSettings,
    UsernameTaken,
    UserNotFound,
)
from leaseforge_auth.sessions.store import revoke_session

_GENERATED_BYTES = 15
_PAGE_SIZE = 500


class Users:
    """Manages accounts, for administrators and for users who change their own password."""

    def __init__(self, store: Store, passwords: Passwords) -> None:
        self._store = store
        self._passwords = passwords

    async def listed(self, *, offset: int, limit: int) -> tuple[tuple[AccountInfo, ...], int]:
        """Returns a page of accounts sorted by name, and the total number."""
        return await self._store.run(list_accounts(offset=offset, count=limit))

    async def show(self, username: str) -> AccountInfo:
        """Returns one account. An e-mail address matches in any letter case. Raises UserNotFound."""
        username = await resolve_username(self._store, username)
        info = await self._store.run(account_info(username)) if USERNAME.fullmatch(username) else None
        if info is None:
            raise UserNotFound(username)
        return info

    async def find_other_accounts(self, username: str) -> list[AccountInfo]:
        """Returns the other enabled accounts of the person with this username, which need not exist."""
        accounts: list[AccountInfo] = []
        offset, total = 0, 1
        while offset < total:
            page, total = await self.listed(offset=offset, limit=_PAGE_SIZE)
            accounts += page
            offset += _PAGE_SIZE
        username = await resolve_username(self._store, username)
        email = next((account.email for account in accounts if account.username == username), "")
        enabled = (account for account in accounts if not account.is_disabled and not account.has_ended)
        return [other for other in enabled if other.username != username and is_same_person(username, email, other)]

    async def create(
        self,
        username: str,
        *,
        roles: Sequence[Role],
        password: str = "",
        origin: Origin,
        ends_at_ms: int = 0,
        queues: Sequence[str] | None = None,
        by: Identity | None,
    ) -> None:
        """Creates an account. Raises NotPermitted, BadInput, UsernameTaken, TooBusy."""
        _check_roles(by, roles)
        if not USERNAME.fullmatch(username):
            raise BadInput([FieldProblem("username", USERNAME_RULE)])
        queues = check_queues(queues, roles)
        encoded = await self._hash(username, password) if password or origin != "oidc" else ""
        call = create_account(
            username, password_hash=encoded, roles=roles, origin=origin, ends_at_ms=ends_at_ms, queues=queues
        )
        if await self._store.run(call) is not ResultCode.CREATED:
            raise UsernameTaken(username)

    async def change(
        self,
        username: str,
        *,
        roles: Sequence[Role] | None = None,
        queues: Sequence[str] | UnsetType | None = UNSET,
        disabled: bool | None = None,
        password: str | None = None,
        ends_at_ms: int | None = None,
        expected_epoch: int | None = None,
        by: Identity | None,
    ) -> None:
        """Changes roles, queues (None for all), status, password or end date (0 for none).

        `expected_epoch` makes sure that the account has not changed since.
        Raises NotPermitted, BadInput, UserNotFound, UserFromSettings, UserChanged, LastAdministrator, TooBusy.
        """
        current = await self._manageable(username, by)
        username = current.username
        _check_roles(by, roles or ())
        if expected_epoch not in (None, current.epoch):
            raise UserChanged(username)
        if current.origin == "settings" and (roles is not None or queues is not UNSET or password is not None):
            raise UserFromSettings(username)
        if roles is None and queues is not UNSET:
            roles = current.roles
        new_queues = _changed_queues(current, roles or (), queues)
        encoded = None if password is None else await self._hash(username, password)
        await self._change(
            username,
            change_account(
                username,
                expected_epoch=current.epoch,
                roles=roles,
                queues=new_queues,
                disabled=disabled,
                password_hash=encoded,
                ends_at_ms=ends_at_ms,
            ),
        )

    async def set_own_password(self, account: Account, password: str) -> Account:
        """Changes the user's own password and returns the new account. The caller has checked the old password.

        Raises BadInput, UserFromSettings, NoPassword, UserChanged, TooBusy.
        """
        if account.is_from_settings:
            raise UserFromSettings(account.username)
        if not account.password_hash:
            raise NoPassword(account.username)
        encoded = await self._hash(account.username, password)
        call = change_account(account.username, expected_epoch=account.epoch, password_hash=encoded)
        await self._change(account.username, call)
        updated = await self._store.run(read_account(account.username))
        if updated is None:
            raise UserNotFound(account.username)
        return updated

    async def end_session(self, username: str, session_id: str, *, by: Identity | None) -> None:
        """Ends one session of an account. Raises NotPermitted, UserNotFound, SessionNotFound."""
        username = (await self._manageable(username, by)).username
        if await self._store.run(revoke_session(username, session_id)) is ResultCode.NOT_FOUND:
            raise SessionNotFound(session_id)

    async def log_out_everywhere(
        self, username: str, *, expected_epoch: int | None = None, by: Identity | None
    ) -> None:
        """Ends all sessions, access tokens and personal API tokens of an account.

        Raises NotPermitted, UserNotFound, UserChanged.
        """
        username = (await self._manageable(username, by)).username
        await self._change(username, change_account(username, expected_epoch=expected_epoch, everywhere=True))

    async def delete(self, username: str, *, by: Identity | None) -> None:
        """Deletes an account. Raises NotPermitted, UserNotFound, UserFromSettings, LastAdministrator."""
        account = await self._manageable(username, by)
        if account.origin == "settings":
            raise UserFromSettings(username)
        self._raise_for(username, await self._store.run(delete_account(account.username)))

    async def _manageable(self, username: str, by: Identity | None) -> AccountInfo:
        """Returns the account if the caller may manage it."""
        info = await self.show(username)
        _check_roles(by, info.roles)
        return info

    async def _change(self, username: str, call: Call[ResultCode]) -> None:
        self._raise_for(username, await self._store.run(call))

    def _raise_for(self, username: str, result: ResultCode) -> None:
        match result:
            case ResultCode.NOT_FOUND:
                raise UserNotFound(username)
            case ResultCode.CONFLICT:
                raise UserChanged(username)
            case ResultCode.REFUSED:
                raise LastAdministrator(username)

    async def _hash(self, username: str, password: str) -> str:
        if problem := password_problem(password, username):
            raise BadInput([FieldProblem("password", problem)])
        return await self._passwords.hash(password)


def _changed_queues(account: AccountInfo, roles: Sequence[Role], queues: Sequence[str] | UnsetType | None) -> Queues:
    """Returns the queues of an account after a change. Raises BadInput."""
    if queues is UNSET and Role.ADMIN not in roles:
        return account.queues
    checked = check_queues(account.queues if queues is UNSET else queues, roles)
    if account.origin == "oidc" and checked not in (None, account.queues):
        # The next login would silently remove the limit.
        raise BadInput([FieldProblem("queues", "come from single sign-on: use LEASEFORGE_OIDC_QUEUE_GROUPS")])
    return checked


def _check_roles(by: Identity | None, roles: Sequence[Role]) -> None:
    """Raises NotPermitted if these roles have permissions that the caller lacks."""
    if by is not None and (missing := permissions_of(roles) - by.permissions):
        raise NotPermitted(", ".join(sorted(missing)))


def end_date_ms(ends_at: datetime | None) -> int:
    """Converts an end date to Unix time in ms, and None to 0. Raises BadInput."""
    if ends_at is not None and not 2000 <= ends_at.year < 3000:
        raise BadInput([FieldProblem("ends_at", "must be in the years 2000 to 2999")])
    return 0 if ends_at is None else round(ends_at.timestamp() * 1000)


def generated_password() -> str:
    """Returns a random password with 120 bits of entropy."""
    return secrets.token_urlsafe(_GENERATED_BYTES)
