"""Neither a password nor an administrator's change bypasses the provider."""

import pytest

from leaseforge_auth.access.permissions import Role
from leaseforge_auth.accounts.store import change_account, create_account, declare_account, list_all_accounts
from tests.api.conftest import serving as serving_without_sso
from tests.auth.oidc.conftest import HTML, begin, serving
from tests.auth.oidc.test_accounts import ADA, account, enter
from tests.console.browsing import Visitor, words
from tests.console.conftest import PASSWORD, PASSWORD_HASH

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
async def site(store, fake_of_module):
    groups = {"ADMIN_GROUPS": "admins", "OPERATOR_GROUPS": "ops", "QUEUE_GROUPS": "shop=mail"}
    async with serving(store, fake_of_module, **groups) as running:
        yield running


async def add(store, name, role=Role.VIEWER):
    await store.run(create_account(name, password_hash=PASSWORD_HASH, roles=[role], origin="cli"))


async def log_in(client, name, password=PASSWORD):
    return await client.post("/api/auth/login", json={"username": name, "password": password})


async def sign_in_root(site, store):
    """Returns an administrator of the console whose client may also call the API."""
    await add(store, "root", Role.ADMIN)
    root = Visitor((await site.browser()).client)
    await root.post("/console/login", username="root", password=PASSWORD)
    root.client.headers["Authorization"] = f"Bearer {(await log_in(root.client, 'root')).json()['access_token']}"
    return root


async def test_the_first_single_sign_on_ends_the_password_of_the_older_account(site, fake, store):
    await add(store, "Ada@example.com")
    await add(store, "contractor@example.com")
    client = (await site.browser()).client
    assert (await log_in(client, ADA)).is_success

    await enter(site, fake, groups=["ops"])

    right, wrong = await log_in(client, ADA), await log_in(client, ADA, "wrong")
    assert (right.status_code, right.json()["detail"]) == (401, wrong.json()["detail"])
    page = await Visitor(client).post("/console/login", username=ADA, password=PASSWORD)
    assert "If you have a single sign-on account, use that instead." in words(page.text)
    assert (await log_in(client, "contractor@example.com")).is_success


async def test_an_account_from_the_settings_keeps_its_password(site, fake, store):
    await store.run(declare_account(ADA, password_hash=PASSWORD_HASH, roles=[Role.VIEWER]))

    browser, _ = await enter(site, fake, groups=["ops"])

    assert (await log_in(browser.client, ADA)).is_success


async def test_an_administrator_keeps_the_password_while_no_other_can_sign_in(site, fake, store):
    await add(store, ADA, Role.ADMIN)
    await add(store, "gone", Role.ADMIN)
    await store.run(change_account("gone", disabled=True))

    browser, _ = await enter(site, fake, groups=["ops"])
    assert (await log_in(browser.client, ADA)).is_success

    await enter(site, fake, groups=["admins"])
    assert (await log_in(browser.client, ADA)).status_code == 401


@pytest.mark.parametrize("change", [{"disabled": True}, {"ends_at_ms": 1}, {"roles": []}], ids=str)
async def test_the_end_of_the_only_administrators_single_sign_on_reopens_no_password(site, fake, store, change):
    await add(store, ADA, Role.ADMIN)
    browser, _ = await enter(site, fake, groups=["admins"])
    accounts = await store.run(list_all_accounts())

    await store.run(change_account(next(one.username for one in accounts if one.origin == "oidc"), **change))

    assert (await log_in(browser.client, ADA)).status_code == 401


@pytest.mark.parametrize(
    ("change", "advice"),
    [
        ({"password": PASSWORD}, "the account uses single sign-on"),
        ({"roles": ["viewer"]}, "change the user's groups at the provider, or disable the account"),
        ({"queues": None}, "LEASEFORGE_OIDC_QUEUE_GROUPS"),
        ({"queues": ["billing"]}, "LEASEFORGE_OIDC_QUEUE_GROUPS"),
    ],
)
async def test_a_change_that_bypasses_the_provider_is_refused(site, fake, store, change, advice):
    root = await sign_in_root(site, store)
    await enter(site, fake, groups=["shop"])
    before = await account(store)

    answer = await root.client.patch(f"/api/users/{ADA}", json=change)

    assert (answer.status_code, advice in answer.text) == (400, True)
    assert await account(store) == before


async def test_a_script_may_repeat_roles_and_queues_when_it_disables(site, fake, store):
    root = await sign_in_root(site, store)
    await enter(site, fake, groups=["shop"])

    await root.client.patch(f"/api/users/{ADA}", json={"roles": ["operator"], "queues": ["mail"], "disabled": True})

    assert (await account(store)).is_disabled


async def test_accounts_can_get_passwords_and_roles_after_single_sign_on_is_turned_off(site, fake, store):
    await add(store, "root", Role.ADMIN)
    await enter(site, fake, groups=["ops"])

    async with serving_without_sso(store) as client:
        root = {"Authorization": f"Bearer {(await log_in(client, 'root')).json()['access_token']}"}
        await client.patch(f"/api/users/{ADA}", json={"password": PASSWORD, "roles": ["viewer"]}, headers=root)

        assert (await log_in(client, ADA)).json()["user"]["roles"] == ["viewer"]


async def test_the_console_offers_only_what_lasts(site, fake, store):
    root = await sign_in_root(site, store)
    await enter(site, fake, groups=["ops"])

    page = await root.text(f"/console/users/{ADA}")
    deletion = await root.get(f"/console/users/{ADA}/delete")
    demotion = await root.submit(f"/console/users/{ADA}/roles", roles="viewer")

    assert "Reset password" not in page
    assert "Change roles" not in page
    assert "change the user's groups at the provider" in page
    assert "cannot be undone" not in deletion.text
    assert f'href="/console/users/{ADA}/disable"' in deletion.text
    assert (demotion.status_code, "Roles: come from single sign-on" in words(demotion.text)) == (422, True)


async def test_the_console_hands_out_no_password_to_a_user_of_single_sign_on(site, fake, store):
    root = await sign_in_root(site, store)
    await add(store, ADA)
    await enter(site, fake, groups=["ops"])
    await enter(site, fake, groups=["ops"], email="lovelace@example.com", sub="other")
    await enter(site, fake, groups=["ops"], email="renamed@example.com", sub="other")

    reset = await root.submit(f"/console/users/{ADA}/password")
    created = await root.submit("/console/new-user", username="renamed@example.com")

    for answer in (reset, created):
        assert (answer.status_code, "a password would not work" in answer.text) == (422, True)
    assert "The password of this account does not work" in await root.text(f"/console/users/{ADA}")


async def test_with_passwords_off_only_an_emergency_account_can_be_created(serve, fake, store):
    site = await serve(fake, {"LEASEFORGE_PASSWORD_LOGIN": "off", "LEASEFORGE_BREAK_GLASS": "root,spare"})
    root = await sign_in_root(site, store)

    refused = await root.submit("/console/new-user", username="dora")
    created = await root.submit("/console/new-user", username="spare")

    assert (refused.status_code, "LEASEFORGE_BREAK_GLASS" in refused.text, created.status_code) == (422, True, 201)


async def test_without_any_password_login_the_console_offers_no_new_user(serve, fake):
    site = await serve(fake, {"LEASEFORGE_PASSWORD_LOGIN": "off"}, ADMIN_GROUPS="admins")
    browser, _ = await enter(site, fake, groups=["admins"])

    assert "New user" not in await Visitor(browser.client).text("/console/users")


@pytest.mark.parametrize(("claims", "name"), [({}, ADA), ({"email": None, "preferred_username": "ada"}, "ada")])
async def test_a_person_without_a_role_learns_the_groups_and_is_named_in_the_audit_log(site, fake, store, claims, name):
    root = await sign_in_root(site, store)
    login = await begin(site, fake)
    fake.answer_with(fake.sign(fake.claims(login.asked["nonce"], groups=["sales"], **claims)))
    login.browser.client.headers.update(HTML)

    page = await login.come_back()

    assert "these groups at the provider: ops, shop, admins." in words(page.text)
    sentence = f"{name} tried to sign in with single sign-on and was refused: no role"
    assert sentence in await root.text("/console/audit")
