"""Login with a password, and accounts defined in the settings."""

import re
from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field, replace

import structlog

from leaseforge.model.jobs import ResultCode
from leaseforge.observability import log_events
from leaseforge.store.async_store import Store
from leaseforge_auth.access.addresses import is_loopback
from leaseforge_auth.access.grants import encode_grants
from leaseforge_auth.access.permissions import Role, is_unprivileged, permissions_of
from leaseforge_auth.access.queues import Queues
from leaseforge_auth.accounts.passwords import Passwords
from leaseforge_auth.accounts.store import (
    Account,
    count_accounts,
    declare_account,
    find_username,
    note_login,
    read_account,
)
from leaseforge_auth.accounts.throttle import LoginThrottle
from leaseforge_auth.audit.action import Action
from leaseforge_auth.errors import HttpsRequired

USERNAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._@+-]{0,63}", re.ASCII)
USERNAME_RULE = "must be 1 to 64 characters from A-Z a-z 0-9 . _ @ + - and start with a letter or digit"

log = structlog.get_logger()


@dataclass(frozen=True, slots=True)
class DeclaredAccount:
    """An account from the settings, with a plain password or an argon2id hash."""

    username: str
    roles: tuple[Role, ...]
    password: str = field(default="", repr=False)
    password_hash: str = field(default="", repr=False)
    queues: Queues = None


class PasswordLogin:
    """Checks passwords, and creates and updates the accounts from the settings.

    `password_for` limits password logins to these usernames. `is_https` tells whether the public URL uses https.
    """

    def __init__(
        self,
        store: Store,
        *,
        passwords: Passwords,
        throttle: LoginThrottle,
        password_for: Collection[str] | None = None,
        is_https: bool = False,
    ) -> None:
        self._is_https = is_https
        self.password_for = password_for
        self._store = store
        self._passwords = passwords
        self._throttle = throttle
        self._declared: Sequence[DeclaredAccount] = ()

    async def authenticate(
        self, username: str, password: str, *, address: str, host: str = "localhost", action: Action | None = None
    ) -> Account | None:
        """Checks a password and records the login. Returns and raises the same as `check_password`."""
        account = await self.check_password(username, password, address=address, host=host, action=action)
        if account is None:
            return None
        username = account.username
        await self._store.run(note_login(username))
        if self.password_for is not None:
            log.warning(log_events.BREAK_GLASS_USED, username=username)
            if action is not None:
                action.note(break_glass=True)
        log.info(log_events.LOGIN_SUCCEEDED, username=username)
        return account

    async def check_password(
        self, username: str, password: str, *, address: str, host: str = "localhost", action: Action | None = None
    ) -> Account | None:
        """Returns the account if the password is correct and the account is enabled, otherwise None.

        The letter case of the username matters only if several accounts differ in nothing else.
        An unknown username takes as long as a wrong password. `address` is the client address that the throttle counts.
        The audited `action` begins only after the throttle allows the attempt, so that an attacker cannot fill the
        audit trail. Raises TooManyAttempts, TooBusy, and HttpsRequired for plain HTTP unless the request's `host` is
        a loopback address.
        """
        if not self._is_https and not is_loopback(host):
            raise HttpsRequired
        username = username.strip()
        await self._throttle.charge(username.lower(), address)
        await self._restore_declared()
        account = None
        if USERNAME.fullmatch(username):
            account = await self._store.run(read_account(await self._store.run(find_username(username))))
        if action is not None and not action.has_begun:
            # Unknown usernames are not stored, because users sometimes type their password there.
            action.set_caller(account.username if account else "")
            await begin_login_audit(action, account.username if account else "", account.roles if account else ())
        is_correct = await self._passwords.verify(account.password_hash if account else None, password)
        is_allowed = await self.allows_password(account.username if account else username)
        if account is None or not is_correct or account.is_disabled or not is_allowed:
            if action is not None:
                action.note(cause=_cause(account, is_correct=is_correct, is_allowed=is_allowed))
            log.warning(log_events.LOGIN_REFUSED, username=account.username if account else None)
            return None
        await self._throttle.succeeded(username.lower(), address)
        return account

    async def allows_password(self, username: str) -> bool:
        """Returns whether this account may log in with a password."""
        if self.password_for is None:
            return True
        return username in [await self._store.run(find_username(name)) for name in self.password_for]

    async def bootstrap(self, declared: Sequence[DeclaredAccount], *, has_sso: bool = False) -> None:
        """Creates and updates the accounts from the settings. Logs a warning if there are no accounts at all.

        With `has_sso` there is no warning, because single sign-on creates accounts at the first login.
        """
        self._declared = declared
        spellings = Counter(account.username.lower() for account in declared)
        for account in declared:
            # Settings that list an address in two spellings mean two accounts.
            is_single = spellings[account.username.lower()] == 1
            username = await resolve_username(self._store, account.username) if is_single else account.username
            await self._declare(replace(account, username=username))
        if not has_sso and await self._store.run(count_accounts()) == 0:
            log.warning(
                log_events.NO_ACCOUNTS,
                advice="there are no accounts: create one with `leaseforge users create NAME --role admin --generate`, "
                "or set LEASEFORGE_ADMIN_PASSWORD or LEASEFORGE_USERS and restart",
            )

    async def _restore_declared(self) -> None:
        """Creates the accounts from the settings again if Redis has lost all accounts."""
        if self._declared and await self._store.run(count_accounts()) == 0:
            log.warning(log_events.ACCOUNTS_LOST)
            await self.bootstrap(self._declared)

    async def _declare(self, declared: DeclaredAccount) -> None:
        known = await self._store.run(read_account(declared.username))
        if known is not None and not known.is_from_settings:
            # Never overwrite the password of an account that a user or administrator created.
            log.warning(
                log_events.ACCOUNT_DECLARATION_IGNORED,
                username=declared.username,
                origin=known.origin,
                advice="an account with this name already exists and was not changed: choose another name in the "
                f"settings, or run `leaseforge users delete {declared.username}` and restart",
            )
            return
        if known is not None and await self._is_current(declared, known):
            return
        encoded = declared.password_hash or await self._passwords.hash(declared.password)
        answer = await self._store.run(
            declare_account(
                declared.username,
                password_hash=encoded,
                roles=declared.roles,
                queues=declared.queues,
                replaces=known.password_hash if known else "",
            )
        )
        # A conflict means that another server with the same settings updated the account first.
        if answer is not ResultCode.CONFLICT:
            log.info(log_events.ACCOUNT_DECLARED, username=declared.username, roles=encode_grants(declared.roles))

    async def _is_current(self, declared: DeclaredAccount, known: Account) -> bool:
        if (known.roles, known.queues) != (tuple(dict.fromkeys(declared.roles)), declared.queues):
            return False
        if declared.password_hash:
            return known.password_hash == declared.password_hash
        return await self._passwords.verify(known.password_hash, declared.password)


async def resolve_username(store: Store, username: str) -> str:
    """Returns the stored spelling of an e-mail address. Other names must match exactly: `Bob` and `bob` can coexist."""
    is_address = "@" in username and USERNAME.fullmatch(username)
    return await store.run(find_username(username)) if is_address else username


async def begin_login_audit(action: Action, subject: str, roles: Sequence[Role]) -> None:
    """Begins the audited action of a login. Logins have a separate quota, because strangers can use it up."""
    await action.begin(account=f"login of {subject}", is_limited=is_unprivileged(permissions_of(roles)))


def _cause(account: Account | None, *, is_correct: bool, is_allowed: bool) -> str:
    """Returns the reason of a refused login. It is for the audit trail only and never shown to the caller."""
    if account is None:
        return "no such account"
    if not is_allowed:
        return "password login is off for this account"
    return "account disabled" if is_correct else "wrong password"
