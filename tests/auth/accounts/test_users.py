"""Changes of accounts: who may make them, and which ones are refused."""

from collections.abc import Awaitable, Callable
from contextlib import closing

import pytest

from leaseforge.model.errors import BadInput
from leaseforge.store.async_store import Store
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.permissions import Permission, Role
from leaseforge_auth.accounts import store as account_store
from leaseforge_auth.accounts.passwords import Passwords
from leaseforge_auth.accounts.store import create_account, declare_account, delete_account, list_accounts, read_account
from leaseforge_auth.accounts.users import Users
from leaseforge_auth.errors import (
    LastAdministrator,
    NoPassword,
    NotPermitted,
    UserChanged,
    UserFromSettings,
    UsernameTaken,
    UserNotFound,
)

PASSWORD = "correct horse battery"
LIMITED = Identity("admin", (Role.ADMIN,), frozenset({Permission.USERS_WRITE, Permission.USERS_READ}), "api_token")


@pytest.fixture
def users(store):
    with closing(Passwords()) as passwords:
        yield Users(store, passwords)


async def add_ada(store, **fields):
    await store.run(create_account("ada", **{"password_hash": "x", "roles": [Role.OPERATOR], "origin": "api"} | fields))
    return await store.run(read_account("ada"))


@pytest.mark.parametrize(
    "change",
    [
        lambda users: users.create("eve", roles=[Role.ADMIN], origin="api", by=LIMITED),
        lambda users: users.change("nobody", roles=[Role.ADMIN], by=LIMITED),
        lambda users: users.change("ada", disabled=True, by=LIMITED),
        lambda users: users.end_session("ada", "0123456789abcdef", by=LIMITED),
        lambda users: users.log_out_everywhere("ada", by=LIMITED),
        lambda users: users.delete("ada", by=LIMITED),
    ],
    ids=["create", "promote", "disable", "end_session", "log_out", "delete"],
)
async def test_a_limited_caller_cannot_reach_an_administrator(
    store: Store, change: Callable[[Users], Awaitable[None]]
) -> None:
    for name, roles in (("ada", [Role.ADMIN]), ("grace", [Role.ADMIN]), ("nobody", [])):
        await store.run(create_account(name, password_hash="x", roles=roles, origin="api"))
    before = await store.run(list_accounts(offset=0, count=10))

    with pytest.raises(NotPermitted):
        await change(Users(store, Passwords()))

    assert await store.run(list_accounts(offset=0, count=10)) == before


async def test_only_a_single_sign_on_account_needs_no_password(users):
    with pytest.raises(BadInput, match="password"):
        await users.create("ada", roles=[], origin="api", by=None)

    await users.create("ada", roles=[], origin="oidc", by=None)
    assert not (await users.show("ada")).has_password


async def test_a_user_of_single_sign_on_cannot_set_a_password(users, store):
    ada = await add_ada(store, origin="oidc", password_hash="")

    with pytest.raises(NoPassword):
        await users.set_own_password(ada, PASSWORD)


async def test_a_script_may_repeat_the_roles_from_the_settings_when_it_disables(users, store):
    await add_ada(store, origin="settings", queues=("mail",))

    await users.change("ada", roles=[Role.OPERATOR], queues=["mail"], disabled=True, by=None)

    assert (await users.show("ada")).is_disabled


async def test_a_reset_right_after_a_change_of_password_wins(users, store, sync_store, monkeypatch):
    def reset_first(username):
        sync_store.run(account_store.change_account(username, password_hash="reset"))
        return read_account(username)

    ada = await add_ada(store)
    monkeypatch.setattr("leaseforge_auth.accounts.users.read_account", reset_first)

    with pytest.raises(UserChanged):
        await users.set_own_password(ada, PASSWORD)


async def test_queues_from_the_settings_cannot_be_lifted(users, store):
    await add_ada(store, origin="settings", queues=("mail",))

    with pytest.raises(UserFromSettings):
        await users.change("ada", queues=None, by=None)


@pytest.mark.parametrize(
    "change",
    [
        lambda users, ada: users.set_own_password(ada, PASSWORD),
        lambda users, ada: users.log_out_everywhere("ada", expected_epoch=ada.epoch, by=None),
    ],
    ids=["password", "log_out"],
)
async def test_a_change_that_began_before_a_password_reset_is_refused(users, store, change):
    ada = await add_ada(store)
    await users.change("ada", password="violet ladder tractor", by=None)
    after_reset = await store.run(read_account("ada"))

    with pytest.raises(UserChanged):
        await change(users, ada)

    assert await store.run(read_account("ada")) == after_reset


@pytest.mark.parametrize(
    ("change", "call"),
    [
        (lambda users, ada: users.log_out_everywhere("ada", by=None), "change_account"),
        (lambda users, ada: users.delete("ada", by=None), "delete_account"),
        (lambda users, ada: users.set_own_password(ada, PASSWORD), "read_account"),
    ],
    ids=["log_out", "delete", "password"],
)
async def test_an_account_that_is_deleted_during_a_change_stays_deleted(
    users, store, sync_store, monkeypatch, change, call
):
    def delete_first(*arguments, **options):
        sync_store.run(delete_account("ada"))
        return getattr(account_store, call)(*arguments, **options)

    ada = await add_ada(store)
    monkeypatch.setattr(f"leaseforge_auth.accounts.users.{call}", delete_first)

    with pytest.raises(UserNotFound):
        await change(users, ada)

    assert await store.run(read_account("ada")) is None


async def test_a_new_role_lifts_no_other_restriction(users, store):
    await add_ada(store, queues=("mail",), ends_at_ms=1)
    await users.change("ada", disabled=True, by=None)

    await users.change("ada", roles=[Role.VIEWER], queues=["mail"], by=None)

    ada = await users.show("ada")
    assert (ada.roles, ada.queues, ada.is_disabled, ada.has_ended) == ((Role.VIEWER,), ("mail",), True, True)


async def test_the_last_administrator_can_get_a_new_password_but_no_lower_role(users, store):
    await add_ada(store, roles=[Role.ADMIN])

    await users.change("ada", password=PASSWORD, by=None)

    with pytest.raises(LastAdministrator):
        await users.change("ada", roles=[Role.VIEWER], by=None)


async def test_a_new_name_must_differ_in_more_than_case_but_stored_ones_stay_apart(users, store):
    await add_ada(store)

    with pytest.raises(UsernameTaken, match="named ada "):
        await users.create("Ada", roles=[Role.VIEWER], password=PASSWORD, origin="api", by=None)
    await store.run(declare_account("Ada", password_hash="x", roles=[Role.VIEWER]))

    assert [(await users.show(name)).roles for name in ("ada", "Ada")] == [(Role.OPERATOR,), (Role.VIEWER,)]
