"""One person can have several accounts. Whatever ends the access of one names the others."""

import re

import pytest

from leaseforge_auth import keys
from leaseforge_auth.access.permissions import Role
from leaseforge_auth.accounts.store import change_account, create_account
from tests.auth.oidc.conftest import serving
from tests.auth.oidc.test_accounts import ADA, account, enter, users
from tests.console.browsing import Visitor, words
from tests.support.raw_client import raw_client

pytestmark = pytest.mark.slow

SUFFIX = "-0123456789ab"
LONG = f"{'a' * 50}@example.com"


@pytest.fixture(scope="module")
async def site(store, fake_of_module):
    async with serving(store, fake_of_module, DEFAULT_ROLE="viewer", ADMIN_GROUPS="admins") as running:
        yield running


async def create(store, *names):
    for name in names:
        await store.run(create_account(name, password_hash="x", roles=[Role.VIEWER], origin="cli"))


async def others_of(store, name):
    return [other.username for other in await users(store).find_other_accounts(name)]


@pytest.mark.parametrize(
    ("first", "second", "is_same"),
    [
        (ADA, ADA + SUFFIX, True),
        ("Ada@Example.com", ADA + SUFFIX, True),
        (f"{ADA}-ba9876543210", ADA + SUFFIX, True),
        ("ada", f"ada{SUFFIX}", True),
        (LONG, LONG[:51] + SUFFIX, True),
        (LONG, f"{LONG[:51]}other.org", False),
        (ADA, f"{ADA}.au{SUFFIX}", False),
        (ADA, f"{ADA}-0123456789a", False),
        (ADA, f"{ADA}-0123456789abc", False),
        (ADA, f"{ADA}-administrato", False),
        ("ada", "Ada", False),
        ("ada", ADA, False),
    ],
)
async def test_accounts_without_an_address_match_by_name_and_suffix(store, first, second, is_same):
    await create(store, first, second)

    found = await others_of(store, first), await others_of(store, second)

    assert found == (([second], [first]) if is_same else ([], []))


async def test_disabled_and_ended_accounts_are_left_out(store):
    disabled, ended, ending = (f"{ADA}-{digit * 12}" for digit in "123")
    await create(store, ADA, disabled, ended, ending)
    await store.run(change_account(disabled, disabled=True))
    await store.run(change_account(ended, ends_at_ms=1))
    await store.run(change_account(ending, ends_at_ms=2**43))

    assert await others_of(store, ADA) == [ending]


async def test_each_sign_in_stores_the_address_that_links_accounts(site, fake, store, redis_url):
    await create(store, "lovelace@example.com")
    await enter(site, fake)
    with raw_client(redis_url) as raw:
        assert raw.hdel(keys.account(ADA), "email")  # as an earlier release stored it
    assert await others_of(store, "lovelace@example.com") == []

    await enter(site, fake, email="Lovelace@example.com")
    await enter(site, fake, email=None, preferred_username="ada")

    assert (await account(store)).email == "Lovelace@example.com"
    assert await others_of(store, "lovelace@example.com") == [ADA]
    assert await others_of(store, ADA) == ["lovelace@example.com"]


async def test_users_shows_the_address_as_text(site, fake):
    await enter(site, fake, groups=["admins"])
    admin, _ = await enter(site, fake, groups=["admins"], email="<i>ada</i>@example.com")

    for path in ("/console/users", f"/console/users/{ADA}"):
        assert "&lt;i&gt;ada&lt;/i&gt;@example.com" in (await admin.client.get(path)).text


@pytest.mark.parametrize(
    ("action", "fields"), [("disable", {}), ("end-date", {"ends_at": "2999-01-31T00:00"}), ("delete", {"typed": ADA})]
)
async def test_the_console_names_the_other_account_before_and_after(site, fake, store, action, fields):
    await create(store, ADA)
    ada, _ = await enter(site, fake, groups=["admins"])
    second = re.search(rf"{ADA}-[0-9a-f]{{12}}", (await ada.client.get("/console/account")).text)[0]
    admin, _ = await enter(site, fake, groups=["admins"], sub="grace", email="grace@example.com")
    visitor, path = Visitor(admin.client), f"/console/users/{ADA}/{action}"

    dialog = await visitor.get(path)
    done = await visitor.submit(path, **fields)

    assert f"which stay enabled: {second} (admin)" in words(dialog.text)
    assert f"may still have access as {second}." in words(done.text)
    assert (await ada.client.get("/console/users")).status_code == 200
