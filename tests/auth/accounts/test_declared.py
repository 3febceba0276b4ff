"""What a start does to the accounts from the settings."""

from contextlib import closing
from dataclasses import replace

import pytest
from structlog.testing import capture_logs

from leaseforge_auth.access.permissions import Role
from leaseforge_auth.accounts.declared import DeclaredAccount, declare_accounts, lock_removed_accounts
from leaseforge_auth.accounts.passwords import Passwords
from leaseforge_auth.accounts.store import create_account, read_account
from leaseforge_auth.accounts.users import Users
from leaseforge_auth.errors import UserFromSettings
from tests.api.conftest import PASSWORD, PASSWORD_HASH, serving

ADA = DeclaredAccount("ada", (Role.OPERATOR,), password=PASSWORD)
CHANGED = "violet ladder tractor"


@pytest.fixture
def passwords():
    with closing(Passwords()) as opened:
        yield opened


@pytest.fixture
def users(store, passwords):
    return Users(store, passwords)


@pytest.fixture
def start(store, passwords):
    """Applies these entries, and returns the first account."""

    async def start(*entries):
        await declare_accounts(store, passwords, entries)
        return await store.run(read_account(entries[0].username))

    return start


@pytest.mark.parametrize("entry", [ADA, replace(ADA, password="", password_hash=PASSWORD_HASH)], ids=["plain", "hash"])
async def test_a_changed_password_survives_restarts_and_new_roles(start, users, passwords, entry):
    await users.set_own_password(await start(entry), "amber window falcon")
    changed = await users.set_own_password(await start(entry), CHANGED)

    assert await start(entry) == changed
    demoted = await start(replace(entry, roles=(Role.VIEWER,)))
    assert demoted.roles == (Role.VIEWER,)
    assert await passwords.verify(demoted.password_hash, CHANGED)


async def test_a_new_value_replaces_a_changed_password_once(start, users, passwords):
    await start(ADA)
    await users.change("ada", password=CHANGED, is_temporary=True, by=None)
    rotated = replace(ADA, password="amber window falcon")

    ada = await start(rotated)

    assert await passwords.verify(ada.password_hash, rotated.password)
    assert not ada.has_temporary_password
    assert await users.set_own_password(ada, CHANGED) == await start(rotated)


async def test_only_accounts_whose_entry_is_gone_are_removed_and_can_be_deleted(start, users, store):
    await start(ADA, replace(ADA, username="Grace@example.com"))
    await store.run(create_account("dora", password_hash="x", roles=[Role.VIEWER], origin="api"))

    await lock_removed_accounts(store, ["grace@example.com"])

    accounts, _ = await users.listed(offset=0, limit=10)
    assert [account.username for account in accounts if not account.roles] == ["ada"]
    with pytest.raises(UserFromSettings):
        await users.change("ada", password=CHANGED, by=None)
    await users.delete("ada", by=None)
    with pytest.raises(UserFromSettings):
        await users.delete("grace@example.com", by=None)


async def test_an_entry_that_returns_gets_its_password_although_that_was_changed(start, users, store, passwords):
    await users.set_own_password(await start(ADA), CHANGED)
    await lock_removed_accounts(store, [])

    assert await passwords.verify((await start(ADA)).password_hash, PASSWORD)


async def test_the_last_administrator_is_not_removed(start, store):
    before = await start(replace(ADA, roles=(Role.ADMIN,)))

    with capture_logs() as lines:
        await lock_removed_accounts(store, [])

    assert await store.run(read_account("ada")) == before
    assert [line["event"] for line in lines] == ["account_removal_refused"]


@pytest.mark.slow
@pytest.mark.parametrize(("settings", "removed"), [({}, []), ({"USERS": ""}, []), ({"USERS": "[]"}, ["ada"])])
async def test_only_a_server_with_the_list_removes_accounts_and_it_spares_admin(start, users, store, settings, removed):
    await start(ADA, replace(ADA, username="admin"))

    async with serving(store, **settings):
        accounts, _ = await users.listed(offset=0, limit=10)

    assert [account.username for account in accounts if account.is_removed] == removed
