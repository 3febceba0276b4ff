"""Usernames and passwords as people type them, and accounts that are already stored in several spellings."""

import unicodedata

import pytest
from argon2 import PasswordHasher

from leaseforge_auth.access.permissions import Role
from leaseforge_auth.accounts.declared import DeclaredAccount
from leaseforge_auth.accounts.password_login import PasswordLogin
from leaseforge_auth.accounts.passwords import Passwords
from leaseforge_auth.accounts.store import count_accounts, declare_account
from leaseforge_auth.accounts.throttle import LoginThrottle
from tests.api.conftest import PASSWORD, PASSWORD_HASH

COMPOSED, DECOMPOSED = (unicodedata.normalize(form, "crème brûlée für Zoë") for form in ("NFC", "NFD"))
MIXED = COMPOSED[:6] + DECOMPOSED[7:]


async def store_accounts(store, *usernames):
    for username in usernames:
        await store.run(declare_account(username, password_hash=PASSWORD_HASH, roles=[Role.VIEWER]))


async def log_in(client, username, password=PASSWORD):
    answer = await client.post("/api/auth/login", json={"username": username, "password": password})
    return answer.json()["user"]["username"] if answer.is_success else answer.status_code


async def test_an_address_is_one_account_in_every_letter_case(client, admin):
    asked = {"username": "Grace@example.com", "roles": ["viewer"], "password": PASSWORD}
    await client.post("/api/users", json=asked, headers=admin)
    path = "/api/users/GRACE@example.com"

    again = await client.post("/api/users", json=asked | {"username": "grace@Example.com"}, headers=admin)
    changed = (await client.patch(path, json={"roles": ["operator"]}, headers=admin)).json()

    assert again.status_code == 409
    assert (changed["username"], changed["roles"]) == ("Grace@example.com", ["operator"])
    assert await log_in(client, " grace@example.com ") == "Grace@example.com"
    assert (await client.post(f"{path}/logout", headers=admin)).status_code == 204
    assert [(await client.delete(path, headers=admin)).status_code for _ in range(2)] == [204, 404]


@pytest.mark.parametrize(
    ("typed", "account"),
    [("g@x.org", "g@x.org"), ("G@x.org", "G@x.org"), ("G@X.org", 401), ("Ada", "ada"), ("Bob", "Bob"), ("bob", "bob")],
)
async def test_stored_accounts_that_differ_only_in_case_keep_working(client, store, typed, account):
    await store_accounts(store, "g@x.org", "G@x.org", "ada", "Bob", "bob")

    assert await log_in(client, typed) == account


async def test_another_letter_case_does_not_escape_the_login_throttle(client, store):
    await store_accounts(store, "grace")

    answers = [await log_in(client, name, "wrong") for name in ("grace", "Grace", "GRace", "GRAce", "GRACe", "GRACE")]

    assert answers[-1] == 429


@pytest.mark.parametrize(("declared", "count"), [(["G@x.org"], 1), (["g@x.org", "G@x.org"], 2)])
async def test_settings_name_an_address_in_any_case(store, declared, count):
    await store_accounts(store, "g@x.org")
    login = PasswordLogin(store, passwords=Passwords(), throttle=LoginThrottle(store), password_for=["G@x.org"])

    await login.bootstrap([DeclaredAccount(name, (Role.ADMIN,), password_hash=PASSWORD_HASH) for name in declared])

    assert await store.run(count_accounts()) == count
    assert await login.allows_password("g@x.org") is (count == 1)


@pytest.mark.parametrize("stored", [COMPOSED, DECOMPOSED, MIXED])
async def test_a_stored_hash_of_any_unicode_form_stays_valid(stored):
    encoded, passwords = PasswordHasher(1, 8, 1).hash(stored), Passwords()

    for typed in (stored,) if stored == MIXED else (COMPOSED, DECOMPOSED, MIXED):
        assert await passwords.verify(encoded, typed)
    assert not await passwords.verify(encoded, "creme brulee fur Zoe")


async def test_a_new_password_matches_in_every_unicode_form():
    passwords = Passwords()

    assert await passwords.verify(await passwords.hash(MIXED), DECOMPOSED)
