"""People who leave: logouts from the provider, tokens that need a recent login, and end dates."""

import time
import uuid

import pytest

from leaseforge_auth import keys
from leaseforge_auth.accounts.store import change_account, delete_account
from leaseforge_auth.audit.search import Filter, search
from leaseforge_auth.oidc.logout_tokens import EVENT
from tests.auth.oidc.conftest import query_of, serving
from tests.auth.oidc.providers.fake import OTHER_RSA
from tests.auth.oidc.test_accounts import ADA, enter
from tests.console.browsing import words
from tests.support.raw_client import raw_client

pytestmark = pytest.mark.slow

APP = "https://app.example.com/"
DAY_MS = 86_400_000


@pytest.fixture(scope="module")
async def site(store, fake_of_module):
    settings = {"DEFAULT_ROLE": "viewer", "ADMIN_GROUPS": "admins", "RETURN_URLS": APP, "LOGIN_INTERVAL": "10 days"}
    async with serving(store, fake_of_module, **settings) as running:
        yield running


def logout_claims(fake, **changed):
    claims = {"nonce": None, "email": None, "email_verified": None, "jti": uuid.uuid4().hex, "events": {EVENT: {}}}
    return fake.claims("", **claims | changed)


async def send_logout(site, token):
    return await (await site.browser()).client.post("/api/auth/oidc/backchannel-logout", data={"logout_token": token})


async def is_logged_in(browser):
    return (await browser.client.get("/console/account")).status_code == 200


async def log_in_program(site, fake, **claims):
    browser, back = await enter(site, fake, return_to=APP, **claims)
    answer = await browser.client.post("/api/auth/oidc/exchange", json=query_of(back.headers["location"]))
    browser.client.headers["Authorization"] = f"Bearer {answer.json()['access_token']}"
    return browser.client


async def create_token(client, **fields):
    made = (await client.post("/api/tokens", json={"name": "x", "role": "viewer"} | fields)).json()
    return made["id"], {"Authorization": f"Bearer {made['token']}"}


async def logouts(store):
    return [row.entry.user for row in (await search(store, Filter(action="logout.sso"), before=None, limit=9)).rows]


@pytest.mark.parametrize(
    ("claims", "left"),
    [
        ({}, set()),
        ({"exp": None}, set()),
        ({"sid": "laptop"}, {"phone", "program"}),
        ({"sid": "laptop", "sub": None}, {"phone", "program"}),
        ({"sid": "program"}, set()),
        ({"sid": "unknown"}, set()),
        ({"sid": "unknown", "sub": None}, {"laptop", "phone", "program"}),
        ({"sub": "stranger"}, {"laptop", "phone", "program"}),
    ],
)
async def test_a_logout_at_the_provider_ends_the_sessions_that_it_names(site, fake, store, claims, left):
    browsers = {sid: (await enter(site, fake, sid=sid))[0] for sid in ("laptop", "phone")}
    colleague, _ = await enter(site, fake, sub="grace", email="grace@example.com", sid="office", groups=[])
    program = await log_in_program(site, fake, sid="program")
    _, personal = await create_token(program)

    answer = await send_logout(site, fake.sign(logout_claims(fake, **claims), typ="logout+jwt"))

    assert (answer.status_code, answer.headers["cache-control"]) == (200, "no-store")
    working = {sid for sid, browser in browsers.items() if await is_logged_in(browser)}
    assert working | ({"program"} if (await program.get("/api/auth/me")).is_success else set()) == left
    assert await is_logged_in(colleague)
    assert (await program.get("/api/auth/me", headers=personal)).is_success
    assert await logouts(store) == [ADA if len(left) < 3 else ""]


async def test_a_repeated_logout_token_does_not_end_a_later_login(site, fake):
    await enter(site, fake)
    token = fake.sign(logout_claims(fake))
    await send_logout(site, token)
    browser, _ = await enter(site, fake)

    assert (await send_logout(site, token)).status_code == 200
    assert await is_logged_in(browser)


async def test_an_invalid_logout_token_changes_nothing_and_leaves_no_audit_entry(site, fake, store):
    browser, _ = await enter(site, fake)
    now = int(time.time())
    wrong = [{"iss": "https://other.example"}, {"aud": "other"}, {"aud": ["leaseforge2"]}, {"nonce": "n"}, {"sub": 7}]
    wrong += [{"iat": now - 3600}, {"iat": now + 3600}, {"exp": now - 3600}, {"events": {}}, {"events": {EVENT: 1}}]
    wrong += [{claim: None} for claim in ("iss", "aud", "iat", "jti", "events", "sub")]
    tokens = [fake.sign(logout_claims(fake, **changed)) for changed in wrong]
    tokens += ["", "a.b.c", fake.sign(fake.claims("nonce")), fake.sign(logout_claims(fake), key=OTHER_RSA)]
    tokens += [fake.sign(logout_claims(fake), key=None, alg="none")]

    assert [(await send_logout(site, token)).status_code for token in tokens] == [400] * len(tokens)
    assert await is_logged_in(browser)
    assert await logouts(store) == []


async def test_a_new_personal_token_pauses_until_its_owner_logs_in_again(site, fake, redis_url):
    browser, _ = await enter(site, fake, groups=["admins"])
    program = await log_in_program(site, fake, groups=["admins"])
    _, personal = await create_token(program)
    _, service = await create_token(program, kind="service")
    old_id, of_an_earlier_release = await create_token(program)

    async def statuses_after(days):
        with raw_client(redis_url) as raw:
            raw.hdel(keys.api_token(old_id), "login_within")
            raw.hincrby(keys.account(ADA), "last_login_at", -days * DAY_MS)
        tokens = (personal, service, of_an_earlier_release)
        return [(await program.get("/api/auth/me", headers=token)).status_code for token in tokens]

    assert await statuses_after(9) == [200, 200, 200]
    assert "Pauses unless its owner signs in by" in words((await browser.client.get("/console/account")).text)
    assert await statuses_after(1) == [401, 200, 200]
    assert "must log in" in (await program.get("/api/auth/me", headers=personal)).json()["detail"]
    assert "Paused until its owner signs in" in words((await browser.client.get("/console/account")).text)
    assert sum(bool(token["login_due_at"]) for token in (await program.get("/api/tokens")).json()["items"]) == 1
    await enter(site, fake, groups=["admins"])
    assert await statuses_after(0) == [200, 200, 200]


async def test_an_end_date_holds_against_the_provider(site, fake, store):
    await enter(site, fake)
    await store.run(change_account(ADA, ends_at_ms=1))

    _, answer = await enter(site, fake)

    assert (answer.status_code, "has ended" in answer.json()["detail"]) == (403, True)


@pytest.mark.parametrize(
    ("claims", "status"), [({"aud": ["other", "leaseforge"]}, 200), ({"aud": "leaseforge2"}, 400), ({"jti": ""}, 400)]
)
async def test_a_logout_token_needs_our_exact_audience_and_an_id(site, fake, claims, status):
    assert (await send_logout(site, fake.sign(logout_claims(fake, **claims)))).status_code == status


async def test_the_logout_of_a_deleted_user_spares_the_next_owner_of_the_name(site, fake, store):
    await enter(site, fake)
    await store.run(delete_account(ADA))
    successor, _ = await enter(site, fake, sub="successor", groups=[])

    assert (await send_logout(site, fake.sign(logout_claims(fake)))).status_code == 200
    assert await is_logged_in(successor)


async def test_a_logout_without_a_session_id_ends_sessions_with_and_without_one(site, fake):
    browsers = [(await enter(site, fake, sid=sid))[0] for sid in ("laptop", None)]
    assert [await is_logged_in(browser) for browser in browsers] == [True, True]

    await send_logout(site, fake.sign(logout_claims(fake)))

    assert [await is_logged_in(browser) for browser in browsers] == [False, False]
