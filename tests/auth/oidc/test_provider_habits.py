"""Habits of hosted providers, as their documentation describes them, played by the fake provider."""

import html

import pytest

from leaseforge_auth.access.permissions import Role
from leaseforge_auth.accounts.store import account_info, create_account
from leaseforge_auth.oidc.settings import OidcSettings
from leaseforge_auth.oidc.token_request import authorization_url
from tests.auth.oidc.conftest import HTML, begin, query_of, serving
from tests.auth.oidc.test_accounts import enter
from tests.console.browsing import words

pytestmark = pytest.mark.slow

LISTS = {"ADMIN_GROUPS": "jobs-admins", "GROUPS_CLAIM": "roles", "ADMIN_EMAILS": "root@example.com"}


@pytest.fixture(scope="module")
async def site(store, fake_of_module):
    async with serving(store, fake_of_module, **LISTS, DEFAULT_ROLE="viewer", END_SESSION="on") as running:
        yield running


@pytest.mark.parametrize(
    ("name", "roles", "status"), [("adm@example.onmicrosoft.com", ["jobs-admins"], 303), ("root@example.com", [], 403)]
)
async def test_entra_id_accounts_without_a_mailbox_get_roles_only_from_groups(site, fake, store, name, roles, status):
    _, answer = await enter(site, fake, email=None, email_verified=None, preferred_username=name, roles=roles)

    account = await store.run(account_info(name))
    assert (answer.status_code, account and account.roles) == (status, (Role.ADMIN,) if roles else None)


async def test_okta_gets_the_id_token_of_the_login_at_the_logout(site, fake):
    browser, _ = await enter(site, fake)
    form_token = (await browser.client.get("/console")).text.partition('name="_csrf" value="')[2].partition('"')[0]

    page = await browser.client.post(
        "/console/logout", data={"_csrf": form_token}, headers={"Sec-Fetch-Site": "same-origin"}
    )

    onward = html.unescape(page.text.partition('content="0; url=')[2].partition('"')[0])
    assert query_of(onward)["id_token_hint"] == fake.token_answer[1]["id_token"]


@pytest.mark.parametrize(
    ("issuer", "prompt"), [("https://accounts.google.com", "select_account"), ("https://example.okta.com", "login")]
)
def test_google_is_asked_to_select_an_account(issuer, prompt):
    settings = OidcSettings(issuer=issuer, client_id="client")

    url = authorization_url(settings, f"{issuer}/auth", state="s", nonce="n", verifier="v" * 43, force_login=True)

    assert query_of(url)["prompt"] == prompt


async def test_the_refusal_of_an_unverified_authentik_address_names_the_setting_that_helps(site, serve, fake):
    login = await begin(site, fake)
    fake.answer_with(fake.sign(fake.claims(login.asked["nonce"], email_verified=False)))
    login.browser.client.headers.update(HTML)

    refused = await login.come_back()
    _, trusted = await enter(await serve(fake, DEFAULT_ROLE="viewer", TRUST_EMAIL="on"), fake, email_verified=False)

    assert (refused.status_code, trusted.status_code) == (403, 303)
    assert "LEASEFORGE_OIDC_TRUST_EMAIL" in words(refused.text)


async def test_an_address_that_a_local_account_has_in_another_case_counts_as_taken(site, fake, store):
    await store.run(create_account("ada@example.com", password_hash="x", roles=[Role.ADMIN], origin="cli"))

    browser, _ = await enter(site, fake, email="Ada@Example.com")

    assert "Ada@Example.com-" in (await browser.client.get("/console/account")).text
