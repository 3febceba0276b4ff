"""Each cell of the table on the security page: the ways to end access against the ways in, also beside 2.0.0."""

import json
import re
import time
from dataclasses import dataclass
from urllib.parse import urlencode

import httpx
import pytest

from leaseforge_auth import keys
from leaseforge_auth.access.middleware import FORM
from leaseforge_auth.access.permissions import Role
from leaseforge_auth.accounts.store import create_account, declare_account
from leaseforge_auth.tokens.jwt import TokenKeys
from tests.auth.oidc.conftest import SECRET, serving
from tests.auth.oidc.test_accounts import ADA, enter
from tests.auth.oidc.test_leavers import APP, log_in_program
from tests.console.browsing import Visitor
from tests.console.conftest import PASSWORD, PASSWORD_HASH
from tests.releases.add import checkout
from tests.releases.dumps import LATEST
from tests.support.leaseforge_processes import ROOT, start_api_server
from tests.support.processes import ProcessGroup
from tests.support.raw_client import raw_client

pytestmark = pytest.mark.slow

WAYS_IN = ("session", "password", "access token", "personal token", "service token", "service token manages")
FROM_SETTINGS, AT_PROVIDER = "Remove from `LEASEFORGE_USERS`", "Remove at the provider"
REQUESTS = {
    "Disable": ("PATCH", "", {"disabled": True}),
    "End date passes": ("PATCH", "", {"ends_at": "2020-01-01T00:00:00Z"}),
    "Delete": ("DELETE", "", None),
    "Demote": ("PATCH", "", {"roles": ["viewer"]}),
    "Sign out everywhere": ("POST", "/logout", None),
    "Reset password": ("PATCH", "", {"password": "violet ladder tractor"}),
}
HOUR_S, DAY_S = 3600, 86_400


def read_table() -> dict[str, dict[str, str]]:
    section = (ROOT / "docs/operations/security.md").read_text().partition("## End access")[2].partition("\n#")[0]
    rows = [line.strip("| ").split(" | ") for line in section.splitlines() if line.startswith("| ")][1:]
    return {action: dict(zip(WAYS_IN, cells, strict=True)) for action, *cells in rows}


TABLE = read_table()


@pytest.fixture(scope="module")
async def site(store, fake_of_module):
    async with serving(store, fake_of_module, ADMIN_GROUPS="admins", RETURN_URLS=APP) as running:
        yield running


@pytest.fixture(scope="module")
def old_url(redis_url, tmp_path_factory):
    """A server of the latest release. It has no provider, and shares sessions and tokens through Redis."""
    with checkout(LATEST.commit) as (_, env), ProcessGroup(tmp_path_factory.mktemp("old")) as start:
        path = {"PYTHONPATH": env["PYTHONPATH"]}
        yield start_api_server(start, redis_url, env=path, AUTH_SECRET=SECRET, ADMIN_PASSWORD="").url


@pytest.fixture
async def servers(site, old_url, store):
    """A client for each release. The administrator `root` exists."""
    await store.run(create_account("root", password_hash=PASSWORD_HASH, roles=[Role.ADMIN], origin="cli"))
    async with httpx.AsyncClient(base_url=old_url, verify=False, timeout=60) as old:
        yield {"new": (await site.browser()).client, "old": old}


def bearer(token):
    return {"Authorization": f"Bearer {token}"}


async def log_in(client, username=ADA, password=PASSWORD):
    """Returns the headers for the API, which are empty if the password is refused."""
    answer = await client.post("/api/auth/login", json={"username": username, "password": password})
    return bearer(answer.json()["access_token"]) if answer.is_success else {}


def take_session(client):
    cookie = "; ".join(f"{name}={value}" for name, value in client.cookies.items())
    client.cookies.clear()
    return {"Cookie": cookie}


@dataclass
class Credentials:
    """The headers of an administrator for each way in."""

    session: dict
    access: dict
    personal: dict
    service: dict

    @classmethod
    async def with_tokens(cls, client, session, access):
        requests = [{"name": "x", "role": "admin", "kind": kind} for kind in ("personal", "service")]
        made = [await client.post("/api/tokens", json=request, headers=access) for request in requests]
        return cls(session, access, *(bearer(answer.json()["token"]) for answer in made))

    @classmethod
    async def of_password(cls, client):
        await Visitor(client).post("/console/login", username=ADA, password=PASSWORD)
        return await cls.with_tokens(client, take_session(client), await log_in(client))

    async def try_all(self, client):
        async def state(headers):
            statuses = [(await client.get(path, headers=headers)).status_code for path in ("/api/users", "/api/queues")]
            states = {(200, 200): "works", (403, 200): "new role", (403, 403): "no permissions", (401, 401): "ends"}
            return states[tuple(statuses)]

        page = await client.get("/console/users", headers=self.session)
        job = await client.post("/api/jobs", json={"type": "echo"}, headers=self.service)
        user = await client.patch("/api/users/nobody", json={"disabled": True}, headers=self.service)
        token = await client.delete("/api/tokens/0123456789abcdef", headers=self.service)
        return {
            "session": {200: "works", 303: "ends"}[page.status_code],
            "access token": await state(self.access),
            "personal token": await state(self.personal),
            "service token": "works" if job.is_success else "ends",
            "service token manages": {(404, 404): "works", (403, 403): "ends"}[user.status_code, token.status_code],
            "password": await state(await log_in(client)),  # last, because a sign-in renews paused tokens
        }


async def add_ada(store):
    await store.run(create_account(ADA, password_hash=PASSWORD_HASH, roles=[Role.ADMIN], origin="api"))


async def change_ada(client, method, path, body):
    root = await log_in(client, "root")
    (await client.request(method, f"/api/users/{ADA}{path}", json=body, headers=root)).raise_for_status()


def test_each_row_of_the_table_has_a_test():
    assert list(TABLE) == [*REQUESTS, FROM_SETTINGS, AT_PROVIDER]


@pytest.mark.parametrize("releases", ["new new new", "old new new", "new old new", "new new old"])
@pytest.mark.parametrize("action", REQUESTS)
async def test_an_administrator_ends_access(servers, store, action, releases):
    issuer, ender, checker = releases.split()
    await add_ada(store)
    ada = await Credentials.of_password(servers[issuer])
    assert set((await ada.try_all(servers[checker])).values()) == {"works"}

    await change_ada(servers[ender], *REQUESTS[action])

    assert await ada.try_all(servers[checker]) == TABLE[action]


@pytest.mark.parametrize("issuer", ["new", "old"])
async def test_a_start_without_the_entry_ends_access(servers, serve, fake, store, issuer):
    await store.run(declare_account(ADA, password_hash=PASSWORD_HASH, roles=[Role.ADMIN]))
    ada = await Credentials.of_password(servers[issuer])

    await serve(fake, {"LEASEFORGE_USERS": "[]"})

    assert [await ada.try_all(servers[checker]) for checker in ("new", "old")] == [TABLE[FROM_SETTINGS]] * 2


@pytest.mark.parametrize(("password", "tokens"), [(PASSWORD, "works"), ("violet ladder tractor", "ends")])
async def test_an_entry_that_returns_gets_its_tokens_only_with_the_same_password(
    servers, serve, fake, store, password, tokens
):
    await store.run(declare_account(ADA, password_hash=PASSWORD_HASH, roles=[Role.ADMIN]))
    ada = await Credentials.of_password(servers["new"])
    await serve(fake, {"LEASEFORGE_USERS": "[]"})

    await serve(fake, {"LEASEFORGE_USERS": json.dumps([{"username": ADA, "roles": ["admin"], "password": password}])})

    states = dict.fromkeys(("password", "personal token", "service token manages"), tokens)
    assert await ada.try_all(servers["new"]) == TABLE[FROM_SETTINGS] | states
    assert await log_in(servers["new"], password=password)


@pytest.mark.parametrize(("issuer", "checker"), [("new", "new"), ("old", "new"), ("new", "old")])
async def test_access_runs_out_after_a_removal_at_the_provider(servers, site, fake, redis_url, issuer, checker):
    """The provider tells nobody. The stored account also has a password."""
    browser, _ = await enter(site, fake, groups=["admins"])
    access = {"Authorization": (await log_in_program(site, fake, groups=["admins"])).headers["Authorization"]}
    ada, client = await Credentials.with_tokens(servers[issuer], take_session(browser.client), access), servers[checker]
    token_keys = TokenKeys([SECRET])
    claims = token_keys.read(access["Authorization"].removeprefix("Bearer "))

    async def try_after(seconds):
        """The last sign-in was this long ago. The access token was refreshed for as long as that is possible."""
        signed_in = int(time.time() - seconds)
        with raw_client(redis_url) as raw:
            raw.hset(keys.account(ADA), mapping={"password": PASSWORD_HASH, "last_login_at": signed_in * 1000})
            for session in raw.keys(f"{keys.PREFIX}session:*"):
                raw.hset(session, "created_at", signed_in * 1000)
        token = token_keys.issue(ADA, epoch=claims.epoch, ttl_s=60, logged_in_at=signed_in)
        refreshed = await client.post("/api/auth/refresh", headers=bearer(token))
        ada.access = bearer(refreshed.json()["access_token"]) if refreshed.is_success else {}
        return await ada.try_all(client)

    limits = {"ends": 0, "within 12 hours": 12 * HOUR_S, "within 7 days": 7 * DAY_S, "within 30 days": 30 * DAY_S}
    row = TABLE[AT_PROVIDER] | ({"password": "works"} if checker == "old" else {})  # that server has no provider
    for seconds in (limit + margin for limit in limits.values() if limit for margin in (-HOUR_S, 1)):
        states = {way: "ends" if seconds > limits.get(cell, seconds) else "works" for way, cell in row.items()}
        assert await try_after(seconds) == states


@pytest.mark.parametrize("ender", ["new", "old"])
@pytest.mark.parametrize(("action", "undo"), [("Disable", {"disabled": False}), ("End date passes", {"ends_at": None})])
async def test_enabling_an_account_brings_no_token_back(servers, store, action, undo, ender):
    await add_ada(store)
    ada = await Credentials.of_password(servers["new"])
    await change_ada(servers[ender], *REQUESTS[action])

    await change_ada(servers["new"], "PATCH", "", undo)

    for client in (servers["new"], servers["old"]):
        assert await ada.try_all(client) == TABLE[action] | {"password": "works"}


async def test_enabling_an_account_that_is_stored_with_its_tokens_brings_none_back(servers, store, redis_url):
    await add_ada(store)
    ada = await Credentials.of_password(servers["new"])
    with raw_client(redis_url) as raw:
        raw.hset(keys.account(ADA), "disabled", 1)

    await change_ada(servers["new"], "PATCH", "", {"disabled": False})

    assert await ada.try_all(servers["new"]) == TABLE["Disable"] | {"password": "works"}


async def test_tokens_stay_revoked_if_the_old_release_enables_the_account(servers, store):
    await add_ada(store)
    ada = await Credentials.of_password(servers["new"])
    await change_ada(servers["new"], *REQUESTS["Disable"])

    await change_ada(servers["old"], "PATCH", "", {"disabled": False})

    assert await ada.try_all(servers["new"]) == TABLE["Disable"] | {"password": "works"}


@pytest.mark.parametrize("body", [{"disabled": False}, {"roles": ["admin"], "queues": None, "ends_at": None}])
async def test_a_request_without_a_new_value_ends_nothing(servers, store, body):
    await add_ada(store)
    ada = await Credentials.of_password(servers["new"])

    await change_ada(servers["new"], "PATCH", "", body)

    assert set((await ada.try_all(servers["new"])).values()) == {"works"}


async def test_a_new_account_with_the_old_name_revives_no_token(servers, store):
    await add_ada(store)
    ada = await Credentials.of_password(servers["new"])
    await change_ada(servers["new"], *REQUESTS["Delete"])

    await add_ada(store)

    assert await ada.try_all(servers["new"]) == TABLE["Delete"] | {"password": "works"}


@pytest.mark.parametrize("ender", ["new", "old"])
async def test_ended_tokens_leave_the_lists_and_free_their_names(servers, store, redis_url, ender):
    await add_ada(store)
    await Credentials.of_password(servers["new"])
    await change_ada(servers[ender], *REQUESTS["Sign out everywhere"])

    listed = (await servers["new"].get("/api/tokens", headers=await log_in(servers["new"]))).json()
    visitor = Visitor(servers["new"])
    await visitor.post("/console/login", username=ADA, password=PASSWORD)
    created = await visitor.submit("/console/account/tokens/new", name="x", role="viewer", lifetime=str(7 * DAY_S))

    assert [token["kind"] for token in listed["items"]] == ["service"]
    assert listed["total"] == 1
    assert created.status_code == 201
    with raw_client(redis_url) as raw:
        assert len(raw.keys(keys.api_token("*"))) == 2


async def test_a_password_that_the_old_release_sets_is_not_temporary(servers, store):
    await store.run(create_account(ADA, password_hash=PASSWORD_HASH, roles=[], origin="api", is_temporary=True))
    assert not await log_in(servers["new"])

    await change_ada(servers["old"], *REQUESTS["Reset password"])

    assert await log_in(servers["new"], password="violet ladder tractor")


def token_id(headers):
    return headers["Authorization"].split("_")[1]


async def replace_token(client, headers, old):
    return await client.post("/api/tokens", json={"replaces": token_id(old)}, headers=headers)


@pytest.mark.parametrize("action", REQUESTS)
async def test_replacing_a_token_is_no_way_back_in(servers, store, action):
    client = servers["new"]
    await add_ada(store)
    ada = await Credentials.of_password(client)
    await change_ada(client, *REQUESTS[action])
    callers = [ada.access, ada.personal, ada.service]
    if action == "Demote":
        callers.append(await log_in(client))

    answers = [await replace_token(client, caller, old) for caller in callers for old in (ada.personal, ada.service)]
    form = await client.get(f"/console/account/tokens/new?replaces={token_id(ada.service)}", headers=ada.session)
    by_root = await replace_token(client, await log_in(client, "root"), ada.service)

    assert {answer.status_code for answer in answers} <= {401, 403}
    assert (form.status_code, by_root.status_code) == (303, 201)
    assert await ada.try_all(client) == TABLE[action]
    ada.service = bearer(by_root.json()["token"])
    assert (await ada.try_all(client))["service token manages"] == "works"  # it depends on root


@pytest.mark.parametrize("checker", ["new", "old"])
@pytest.mark.parametrize("action", REQUESTS)
async def test_replacements_end_like_the_other_tokens_of_their_creator(servers, store, action, checker):
    client = servers["new"]
    await add_ada(store)
    ada = await Credentials.of_password(client)
    request = {"name": "of-root", "kind": "service", "role": "admin"}
    of_root = await client.post("/api/tokens", json=request, headers=await log_in(client, "root"))
    ada.service = bearer((await replace_token(client, ada.access, bearer(of_root.json()["token"]))).json()["token"])
    ada.personal = bearer((await replace_token(client, ada.access, ada.personal)).json()["token"])

    await change_ada(client, *REQUESTS[action])

    assert await ada.try_all(servers[checker]) == TABLE[action]


@pytest.mark.parametrize("is_form", [False, True])
@pytest.mark.parametrize("action", REQUESTS)
async def test_replacement_whose_body_arrives_after_the_end_of_access_is_refused(servers, store, action, is_form):
    client = servers["new"]
    await add_ada(store)
    ada = await Credentials.of_password(client)
    fields = {"replaces": token_id(ada.service), "role": "admin"}
    path, headers, body = "/api/tokens", ada.access | {"Content-Type": "application/json"}, json.dumps(fields)
    if is_form:
        path, headers = (
            "/console/account/tokens/new",
            ada.session | {"Content-Type": FORM, "Sec-Fetch-Site": "same-origin"},
        )
        csrf = re.search(r'name="_csrf" value="(.*?)"', (await client.get(path, headers=ada.session)).text)[1]
        body = urlencode(fields | {"_csrf": csrf, "lifetime": 7 * DAY_S})

    async def late_body():
        await change_ada(client, *REQUESTS[action])
        yield body.encode()

    answer = await client.post(path, content=late_body(), headers=headers)

    listed = (await client.get("/api/tokens?user=*", headers=await log_in(client, "root"))).json()["items"]
    assert answer.status_code == (303 if is_form else 401)
    assert [token["id"] for token in listed if token["kind"] == "service"] == [token_id(ada.service)]


@pytest.mark.parametrize("credential", ["access", "personal", "service"])
@pytest.mark.parametrize("action", ["Disable", "Delete", "Demote"])
async def test_new_user_whose_body_arrives_after_the_end_of_access_is_refused(servers, store, action, credential):
    client = servers["new"]
    await add_ada(store)
    headers = getattr(await Credentials.of_password(client), credential) | {"Content-Type": "application/json"}

    async def late_body():
        await change_ada(client, *REQUESTS[action])
        yield json.dumps({"username": "back", "roles": ["admin"], "password": PASSWORD}).encode()

    answer = await client.post("/api/users", content=late_body(), headers=headers)

    assert answer.status_code in (401, 403)
    assert "back" not in (await client.get("/api/users", headers=await log_in(client, "root"))).text
