"""Accounts from the settings. Each start of a server applies them."""

from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field, replace

import structlog

from leaseforge.model.states import ResultCode
from leaseforge.observability import log_events
from leaseforge.store.async_store import Store
from leaseforge_auth.access.grants import encode_grants
from leaseforge_auth.access.permissions import Role
from leaseforge_auth.access.queues import Queues
from leaseforge_auth.accounts.names import resolve_username
from leaseforge_auth.accounts.passwords import Passwords
from leaseforge_auth.accounts.store import Account, change_account, declare_account, list_all_accounts, read_account

log = structlog.get_logger()


@dataclass(frozen=True, slots=True)
class DeclaredAccount:
    """An account from the settings, with a plain password or an argon2id hash."""

    username: str
    roles: tuple[Role, ...]
    password: str = field(default="", repr=False)
    password_hash: str = field(default="", repr=False)
    queues: Queues = None


async def declare_accounts(store: Store, passwords: Passwords, declared: Sequence[DeclaredAccount]) -> None:
    """Creates and updates accounts. A password applies only if its value is new, so that users can change it."""
    spellings = Counter(account.username.lower() for account in declared)
    for account in declared:
        # Settings that list an address in two spellings mean two accounts.
        is_single = spellings[account.username.lower()] == 1
        username = await resolve_username(store, account.username) if is_single else account.username
        await _declare(store, passwords, replace(account, username=username))


async def lock_removed_accounts(store: Store, usernames: Collection[str]) -> None:
    """Takes roles and password from the accounts that the settings no longer list, except the last administrator.

    An entry that returns gets its account back. If it has the same password as before, it also gets the tokens back.
    """
    listed = {await resolve_username(store, username) for username in usernames}
    for account in await store.run(list_all_accounts()):
        if account.origin != "settings" or account.is_removed or account.username in listed:
            continue
        answer = await store.run(change_account(account.username, roles=(), password_hash=""))
        if answer is ResultCode.OK:
            log.warning(log_events.ACCOUNT_REMOVED, username=account.username)
        elif answer is ResultCode.REFUSED:
            advice = "the last administrator keeps access: create another administrator and restart"
            log.warning(log_events.ACCOUNT_REMOVAL_REFUSED, username=account.username, advice=advice)


async def _declare(store: Store, passwords: Passwords, declared: DeclaredAccount) -> None:
    known = await store.run(read_account(declared.username))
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
    has_new_password = known is None or await _has_new_password(passwords, declared, known)
    if known is not None and known.is_removed and has_new_password:
        # The name may have passed to another person.
        await store.run(change_account(known.username, expected_epoch=known.epoch, everywhere=True))
    if known is None or known.is_removed or has_new_password:
        encoded = declared.password_hash or await passwords.hash(declared.password)
    elif (known.roles, known.queues) != (tuple(dict.fromkeys(declared.roles)), declared.queues):
        encoded = ""
    else:
        return
    answer = await store.run(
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


async def _has_new_password(passwords: Passwords, declared: DeclaredAccount, known: Account) -> bool:
    if declared.password_hash:
        return known.declared_hash != declared.password_hash
    return not await passwords.verify(known.declared_hash, declared.password)
