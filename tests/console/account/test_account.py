import re
from collections.abc import Callable
from typing import Any

import pytest

from leaseforge.store.async_store import Store
from leaseforge_auth import keys
from leaseforge_auth.access.permissions import Permission, Role
from leaseforge_auth.accounts.store import change_account, create_account, read_account
from leaseforge_auth.audit.entries import Result
from leaseforge_auth.audit.search import Filter, search
from leaseforge_console.users.views import PERMISSIONS, ROLES, describe_browser
from tests.console.browsing import Visitor, words
from tests.console.conftest import PASSWORD, PASSWORD_HASH
from tests.support.raw_client import raw_client

NEW = "another long password"
_TOKEN = re.compile(r"lf_[0-9a-f]{16}_[A-Za-z0-9_-]{43}")


@pytest.fixture
async def ada(stranger: Visitor, store: Store) -> Visitor:
    """A signed-in operator whose account does not come from the settings."""
    created = create_account("ada", password_hash=PASSWORD_HASH, roles=[Role.OPERATOR], origin="api")
    await store.run(created)
    return await logged_in(stranger)


async def logged_in(visitor: Visitor, password: str = PASSWORD) -> Visitor:
    answer = await visitor.post("/console/login", username="ada", password=password)
    assert answer.status_code == 303, words(answer.text)
    await visitor.get("/console/account")
    return visitor


async def bearer(visitor: Visitor, token: str) -> int:
    headers = {"authorization": f"Bearer {token}"}
    return (await visitor.client.get("/api/queues", headers=headers)).status_code


async def results(store: Store, action: str) -> list[Result]:
    found = await search(store, Filter(action=action), before=None, limit=10)
    return [row.entry.result for row in found.rows if row.entry]


async def test_page_shows_roles_and_permissions(ada: Visitor) -> None:
    text = words((await ada.get("/console/account")).text)

    assert "Created by Administrator" in text
    assert "Roles operator" in text
    assert "Queues View, pause, resume, purge, edit settings" in text
    assert "Users" not in text
    assert "This browser" in text
    assert "No API tokens" in text


async def test_user_without_a_role_sees_a_hint(ada: Visitor, store: Store) -> None:
    await store.run(change_account("ada", roles=[]))
    await logged_in(ada)

    answer = await ada.get("/console/account")

    assert answer.status_code == 200
    assert "No role yet" in words(answer.text)
    assert 'href="/console/queues"' not in answer.text


async def test_user_ends_another_session(ada: Visitor, another: Callable[[], Visitor], store: Store) -> None:
    other_browser = await logged_in(another())
    page = (await ada.get("/console/account")).text
    ends = re.findall(r'action="(/console/account/sessions/[0-9a-f]{16}/end)"', page)
    assert len(ends) == 2
    rows = re.findall(r'<tr id="session-([0-9a-f]{16})">(.*?)</tr>', page, re.DOTALL)
    [other] = [session for session, row in rows if "This browser" not in row]

    answer = await ada.post(f"/console/account/sessions/{other}/end")

    assert answer.headers["location"] == "/console/account"
    assert "Ended the session" in words((await ada.get("/console/account")).text)
    assert (await other_browser.get("/console/account")).status_code == 303
    assert (await ada.post(f"/console/account/sessions/{other}/end")).status_code == 404
    assert await results(store, "session.revoke") == [Result.REFUSED, Result.OK]


async def test_ending_the_current_session_signs_out(ada: Visitor) -> None:
    page = (await ada.get("/console/account")).text
    [path] = re.findall(r'action="(/console/account/sessions/[0-9a-f]{16}/end)"', page)

    answer = await ada.post(path, htmx=True)

    assert answer.headers["hx-redirect"] == "/console/login"
    assert (await ada.get("/console/account")).headers["location"].startswith("/console/login")


async def test_user_cannot_end_another_users_session(
    ada: Visitor, another: Callable[[], Visitor], store: Store
) -> None:
    await store.run(create_account("bob", password_hash=PASSWORD_HASH, roles=[Role.VIEWER], origin="api"))
    bob = another()
    await bob.post("/console/login", username="bob", password=PASSWORD)
    page = (await bob.get("/console/account")).text
    [path] = re.findall(r'action="(/console/account/sessions/[0-9a-f]{16}/end)"', page)

    assert (await ada.post(path)).status_code == 404
    assert (await bob.get("/console/account")).status_code == 200


async def test_sign_out_everywhere_ends_sessions_and_personal_tokens(
    ada: Visitor, another: Callable[[], Visitor]
) -> None:
    other_browser = await logged_in(another())
    created = await ada.post("/console/account/tokens/new", name="laptop", role="operator", lifetime="2592000")
    [token] = set(_TOKEN.findall(created.text))
    assert await bearer(ada, token) == 200
    assert "including this one" in words((await ada.get("/console/account/logout")).text)

    answer = await ada.post("/console/account/logout", reason="lost my bag")

    assert answer.headers["location"] == "/console/login"
    assert (await ada.get("/console/account")).status_code == 303
    assert (await other_browser.get("/console/account")).status_code == 303
    assert await bearer(ada, token) == 401


async def test_password_change_signs_out_other_browsers(
    ada: Visitor, another: Callable[[], Visitor], store: Store
) -> None:
    other_browser = await logged_in(another())

    answer = await ada.post("/console/account/password", current=PASSWORD, new=NEW, again=NEW)

    assert (answer.status_code, answer.headers["location"]) == (303, "/console/account")
    assert "Password changed." in words((await ada.get("/console/account")).text)
    assert (await other_browser.get("/console/account")).status_code == 303
    assert (await other_browser.post("/console/login", username="ada", password=PASSWORD)).status_code == 401
    await logged_in(other_browser, NEW)
    assert await results(store, "password.change") == [Result.OK]


@pytest.mark.parametrize(
    ("fields", "problem"),
    [
        ({"current": "wrong", "new": NEW, "again": NEW}, "Wrong password."),
        ({"current": PASSWORD, "new": NEW, "again": NEW + "x"}, "The passwords do not match."),
        ({"current": PASSWORD, "new": "short", "again": "short"}, "Must have at least 8 characters"),
        ({"current": PASSWORD, "new": PASSWORD, "again": PASSWORD}, "Must differ from the current password."),
        ({}, "Wrong password."),
    ],
)
async def test_invalid_password_form_changes_nothing(
    ada: Visitor, store: Store, fields: dict[str, str], problem: str
) -> None:
    before = await store.run(read_account("ada"))

    answer = await ada.post("/console/account/password", fields)

    assert answer.status_code == 422
    assert problem in words(answer.text)
    assert NEW not in answer.text
    assert await store.run(read_account("ada")) == before
    assert await results(store, "password.change") == [Result.REFUSED]


async def test_password_guesses_are_throttled(ada: Visitor) -> None:
    for _ in range(12):
        answer = await ada.post("/console/account/password", current="wrong", new=NEW, again=NEW)

    assert answer.status_code == 429
    assert "Try again in" in words(answer.text)


async def test_page_explains_why_the_password_cannot_change(operator: Visitor, redis_url: str) -> None:
    with raw_client(redis_url) as raw:
        raw.hset(keys.account("operator"), mapping={"origin": "oidc", "password": ""})

    page = (await operator.get("/console/account")).text

    assert "You sign in with single sign-on" in words(page)
    assert "/account/password" not in page


async def test_a_password_from_the_settings_can_be_changed(admin: Visitor) -> None:
    assert "Change password" in await admin.text("/console/account")

    await admin.submit("/console/account/password", current=PASSWORD, new=NEW, again=NEW)

    assert (await admin.client.post("/api/auth/login", json={"username": "admin", "password": NEW})).is_success


async def test_new_token_is_shown_once_and_works(ada: Visitor, store: Store) -> None:
    form = words((await ada.get("/console/account/tokens/new")).text)
    assert "Operator Can also" in form
    assert "Admin Full access" not in form

    created = await ada.post("/console/account/tokens/new", name="my <laptop>", role="operator", lifetime="604800")

    [token] = set(_TOKEN.findall(created.text))
    assert created.status_code == 201
    assert created.headers["cache-control"] == "no-store"
    assert "location" not in created.headers
    assert token not in str(created.headers)
    assert await bearer(ada, token) == 200
    listed = await ada.get("/console/account")
    assert "my <laptop>" in words(listed.text)
    assert token not in listed.text
    found = await search(store, Filter(action="token.create"), before=None, limit=10)
    assert token not in str(found)


async def test_new_token_needs_only_a_name(ada: Visitor) -> None:
    [role] = re.findall(r'name="role"\s+value="(\w*)" checked', (await ada.get("/console/account/tokens/new")).text)

    created = await ada.post("/console/account/tokens/new", name="laptop", role=role, lifetime="7776000")

    assert (role, created.status_code) == ("viewer", 201)


async def test_custom_token_has_only_the_selected_permissions(ada: Visitor) -> None:
    await ada.get("/console/account/tokens/new")
    data = {
        "_csrf": ada.token,
        "name": "reports",
        "role": "",
        "permissions": ["metrics:read", "jobs:read"],
        "lifetime": "604800",
    }

    created = await ada.client.post("/console/account/tokens/new", data=data, headers={"sec-fetch-site": "same-origin"})

    [token] = set(_TOKEN.findall(created.text))
    assert await bearer(ada, token) == 403
    assert "jobs:read, metrics:read" in words((await ada.get("/console/account")).text)


@pytest.mark.parametrize(
    ("fields", "status", "problem"),
    [
        ({"name": "", "role": "viewer", "lifetime": "604800"}, 422, "Must be 1 to 64 printable characters"),
        ({"name": "x", "lifetime": "604800"}, 422, "Select a role or at least one permission"),
        ({"name": "x", "role": "viewer", "lifetime": "1"}, 422, "Choose a lifetime"),
        ({"name": "x", "role": "viewer", "lifetime": "never"}, 422, "Must be set, because only administrators"),
        ({"name": "x", "role": "admin", "lifetime": "604800"}, 403, "You don't have permission to do this"),
        (
            {"name": "x", "role": "viewer", "kind": "service", "lifetime": "604800"},
            403,
            "You don't have permission to do this",
        ),
        ({"name": "x", "role": "king", "lifetime": "604800"}, 400, "Invalid request"),
        ({"name": "x" * 2_000, "role": "viewer", "lifetime": "604800"}, 400, "Invalid request"),
    ],
)
async def test_invalid_token_form_creates_nothing(
    ada: Visitor, fields: dict[str, str], status: int, problem: str
) -> None:
    await ada.get("/console/account/tokens/new")

    answer = await ada.post("/console/account/tokens/new", fields)

    assert answer.status_code == status
    assert problem in words(answer.text)
    assert not _TOKEN.search(answer.text)
    assert "No API tokens" in words((await ada.get("/console/account")).text)


async def test_service_token_names_are_unique(visit: Callable[[Role], Any]) -> None:
    admin: Visitor = await visit(Role.ADMIN)
    assert "not tied to a person" in words((await admin.get("/console/account/tokens/new")).text)
    fields = {"name": "billing", "kind": "service", "role": "producer", "lifetime": "never"}

    created = await admin.post("/console/account/tokens/new", fields)
    again = await admin.post("/console/account/tokens/new", fields)

    assert "Does not expire" in words(created.text)
    assert again.status_code == 409
    assert "A service token with this name already exists" in words(again.text)


async def test_user_revokes_a_personal_token(ada: Visitor, another: Callable[[], Visitor], store: Store) -> None:
    created = await ada.post("/console/account/tokens/new", name="laptop", role="viewer", lifetime="604800")
    [token] = set(_TOKEN.findall(created.text))
    path = f"/console/account/tokens/{token.split('_')[1]}/revoke"
    assert "Revoke “laptop”?" in words((await ada.get(path)).text)

    answer = await ada.post(path, reason="lost")

    assert answer.headers["location"] == "/console/account"
    assert await bearer(ada, token) == 401
    assert (await ada.get(path)).status_code == 404
    assert (await ada.post(path)).status_code == 404


async def test_creator_revokes_a_service_token(visit: Callable[[Role], Any]) -> None:
    admin: Visitor = await visit(Role.ADMIN)
    await admin.get("/console/account")
    fields = {"name": "billing", "kind": "service", "role": "viewer", "lifetime": "604800"}
    created = await admin.post("/console/account/tokens/new", fields)
    [token] = set(_TOKEN.findall(created.text))
    [path] = re.findall(
        r'href="(/console/account/tokens/[0-9a-f]+/revoke)"', (await admin.get("/console/account")).text
    )
    assert await bearer(admin, token) == 200

    answer = await admin.post(path)

    assert answer.headers["location"] == "/console/account"
    assert await bearer(admin, token) == 401


async def test_user_cannot_revoke_another_users_token(
    ada: Visitor, another: Callable[[], Visitor], store: Store
) -> None:
    await store.run(create_account("bob", password_hash=PASSWORD_HASH, roles=[Role.VIEWER], origin="api"))
    bob = another()
    await bob.post("/console/login", username="bob", password=PASSWORD)
    await bob.get("/console/account")
    created = await bob.post("/console/account/tokens/new", name="x", role="viewer", lifetime="604800")
    [token] = set(_TOKEN.findall(created.text))
    path = f"/console/account/tokens/{token.split('_')[1]}/revoke"

    assert (await ada.get(path)).status_code == 404
    assert (await ada.post(path)).status_code == 404
    assert await bearer(bob, token) == 200


def test_every_permission_and_role_has_a_description() -> None:
    assert set(PERMISSIONS) == set(Permission)
    assert set(ROLES) == set(Role)


@pytest.mark.parametrize(
    ("agent", "text"),
    [
        ("Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0", "Firefox on Linux"),
        ("Mozilla/5.0 (Windows NT 10.0) AppleWebKit/537.36 Chrome/140.0 Safari/537.36 Edg/140.0", "Edge on Windows"),
        ("Mozilla/5.0 (iPhone; CPU iPhone OS 18 like Mac OS X) Version/18 Safari/604.1", "Safari on iPhone"),
        ("curl/8.0", "curl/8.0"),
        ("", "unknown"),
    ],
)
def test_user_agent_is_shortened(agent: str, text: str) -> None:
    assert describe_browser(agent) == text


async def test_producer_lands_on_the_account_page(visit: Callable[[Role], Any]) -> None:
    producer: Visitor = await visit(Role.PRODUCER)

    home = await producer.get("/console")  # where a password and single sign-on lead

    assert (home.status_code, home.headers["location"]) == (303, "/console/account")
    text = words((await producer.get("/console/account")).text)
    assert "Permissions Jobs View own, enqueue" in text


async def test_name_of_a_revoked_service_token_passes_only_to_the_same_program(visit):
    admin, path = await visit(Role.ADMIN), "/console/account/tokens/new"
    await admin.get(path)
    fields = {"name": "billing", "kind": "service", "role": "producer", "lifetime": "never"}
    old_id = _TOKEN.findall((await admin.post(path, fields)).text)[0].split("_")[1]
    await admin.post(f"/console/tokens/{old_id}/revoke")

    refused = await admin.post(path, fields)
    created = await admin.post(path, fields, ended=old_id)

    assert (refused.status_code, created.status_code) == (409, 201)
    assert f'id="ended-{old_id}"' in refused.text


async def test_a_custom_token_that_is_replaced_by_a_viewer_cannot_write_and_is_marked_as_old(ada):
    fields = {"name": "reports", "permissions": "queues:write", "lifetime": "604800"}
    created = await ada.post("/console/account/tokens/new", fields)
    old_id = _TOKEN.findall(created.text)[0].split("_")[1]

    replaced = await ada.post("/console/account/tokens/new", fields | {"role": "viewer", "replaces": old_id})

    headers = {"authorization": f"Bearer {_TOKEN.findall(replaced.text)[0]}"}
    assert "queues:write" not in (await ada.client.get("/api/auth/me", headers=headers)).json()["permissions"]
    rows = re.findall(r'<tr id="token-(\w+)">(.*?)</tr>', (await ada.get("/console/account")).text, re.DOTALL)
    marks = {token_id == old_id: (">Old<" in row, "Replace…" in row) for token_id, row in rows}
    assert marks == {True: (True, False), False: (False, True)}
