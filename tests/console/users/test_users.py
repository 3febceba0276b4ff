import html
import re
from collections.abc import Callable
from typing import Any

import pytest

from leaseforge.store.async_store import Store
from leaseforge_auth.access.permissions import Role
from leaseforge_auth.accounts.store import change_account, count_accounts, create_account, read_account
from leaseforge_auth.audit.entries import Entry
from leaseforge_auth.audit.search import Filter, search
from tests.console.browsing import Visitor, words
from tests.console.conftest import PASSWORD, PASSWORD_HASH

_SECRET = re.compile(r'<code id="secret"[^>]*>([^<]+)</code>')
ASKS_FOR_PASSWORD = 200


@pytest.fixture
async def admin(visit: Callable[[Role], Any], store: Store) -> Visitor:
    """An administrator of the settings; beside them ada, an operator, and grace, another administrator."""
    for name, role in (("ada", Role.OPERATOR), ("grace", Role.ADMIN)):
        await store.run(create_account(name, password_hash=PASSWORD_HASH, roles=[role], origin="api"))
    visitor: Visitor = await visit(Role.ADMIN)
    await visitor.get("/console/users")
    return visitor


@pytest.fixture
def log_in(another: Callable[[], Visitor]) -> Callable[..., Any]:
    """Signs in with a new browser and returns the status."""

    async def send(username: str, password: str = PASSWORD) -> int:
        return (await another().post("/console/login", username=username, password=password)).status_code

    return send


async def roles_of(store: Store, username: str) -> tuple[Role, ...]:
    account = await store.run(read_account(username))
    assert account is not None
    return account.roles


async def audited(store: Store, action: str) -> list[Entry]:
    found = await search(store, Filter(action=action), before=None, limit=50)
    return [row.entry for row in found.rows if row.entry]


async def test_users_are_listed_by_name(admin: Visitor, store: Store) -> None:
    await store.run(change_account("ada", disabled=True))

    text = words((await admin.get("/console/users")).text)

    assert "3 users" in text
    assert "ada Disabled operator Administrator" in text
    assert "admin Enabled admin Server settings" in text
    assert text.index("ada Disabled") < text.index("admin Enabled") < text.index("grace Enabled")


async def test_user_list_is_paged(admin: Visitor, store: Store) -> None:
    for number in range(60):
        await store.run(create_account(f"u{number:02}", password_hash="", roles=[], origin="oidc"))

    first = (await admin.get("/console/users")).text
    second = (await admin.get("/console/users?offset=50")).text

    assert "1 to 50 of 63" in first
    assert "51 to 63 of 63" in second
    assert 'href="/console/users?offset=50" rel="next"' in re.sub(r"\s+", " ", first)
    assert len(first) < 100_000
    assert "none of 63" in words((await admin.get("/console/users?offset=999999999999")).text)


async def test_new_user_gets_a_temporary_password(admin: Visitor, log_in: Callable[..., Any], store: Store) -> None:
    await admin.get("/console/new-user")

    created = await admin.post("/console/new-user", username="new", roles="operator", reason="joins the team")

    [password] = _SECRET.findall(created.text)
    assert created.status_code == 201
    assert created.headers["cache-control"] == "no-store"
    assert password not in str(created.headers)
    assert await log_in("new", html.unescape(password)) == ASKS_FOR_PASSWORD
    assert await roles_of(store, "new") == (Role.OPERATOR,)
    assert password not in (await admin.get("/console/users/new")).text
    [entry] = await audited(store, "user.create")
    assert (entry.reason, entry.detail) == ("joins the team", {"username": "new", "roles": ["operator"]})


@pytest.mark.parametrize(
    ("fields", "status", "problem"),
    [
        ({"username": ""}, 422, "Must be 1 to 64 characters"),
        ({"username": "a b"}, 422, "Must be 1 to 64 characters"),
        ({"username": "ada", "roles": "viewer"}, 409, "A user named ada already exists."),
        ({"username": "Ada", "roles": "viewer"}, 409, "A user named ada already exists."),
        ({"username": "x", "roles": "king"}, 400, "Invalid request"),
    ],
)
async def test_invalid_user_form_creates_nothing(
    admin: Visitor, store: Store, fields: dict[str, str], status: int, problem: str
) -> None:
    answer = await admin.post("/console/new-user", fields)

    assert answer.status_code == status
    assert problem in words(answer.text)
    assert not _SECRET.search(answer.text)
    assert await store.run(count_accounts()) == 3


async def test_user_page_shows_roles_sessions_and_tokens(
    admin: Visitor, log_in: Callable[..., Any], store: Store
) -> None:
    assert await log_in("ada") == 303

    page = (await admin.get("/console/users/ada")).text
    text = words(page)

    assert "Status Enabled" in text
    assert "No active sessions" not in text
    assert "No API tokens" in text
    assert re.search(r'value="operator"\s+checked', (await admin.get("/console/users/ada/roles")).text)
    [path] = re.findall(r'action="(/console/users/ada/sessions/[0-9a-f]{16}/end)"', page)
    assert (await admin.post(path)).headers["location"] == "/console/users/ada"
    assert "No active sessions" in words((await admin.get("/console/users/ada")).text)
    assert (await admin.post(path)).status_code == 404


async def test_role_change_is_audited(admin: Visitor, store: Store) -> None:
    await admin.get("/console/users/ada")

    answer = await admin.post("/console/users/ada/roles", roles="viewer", reason="moved on")

    assert answer.headers["location"] == "/console/users/ada"
    assert "Roles viewer" in words((await admin.get("/console/users/ada")).text)
    assert await roles_of(store, "ada") == (Role.VIEWER,)
    [entry] = await audited(store, "user.change")
    assert entry.detail == {"before": {"roles": ["operator"]}, "after": {"roles": ["viewer"]}}
    await admin.post("/console/users/ada/roles")
    assert await roles_of(store, "ada") == ()


async def test_disabled_user_cannot_sign_in_until_enabled(
    admin: Visitor, log_in: Callable[..., Any], store: Store
) -> None:
    assert "cannot sign in" in words((await admin.get("/console/users/ada/disable")).text)

    answer = await admin.post("/console/users/ada/disable")

    assert answer.headers["location"] == "/console/users/ada"
    assert await log_in("ada") == 401
    assert 'action="/console/users/ada/enable"' in (await admin.get("/console/users/ada")).text
    await admin.post("/console/users/ada/enable")
    assert await log_in("ada") == 303


async def test_reset_password_is_shown_once(admin: Visitor, log_in: Callable[..., Any]) -> None:
    assert "a temporary password once" in words((await admin.get("/console/users/ada/password")).text)

    answer = await admin.post("/console/users/ada/password")

    [password] = _SECRET.findall(answer.text)
    assert "location" not in answer.headers
    assert await log_in("ada") == 401
    assert await log_in("ada", html.unescape(password)) == ASKS_FOR_PASSWORD
    assert password not in (await admin.get("/console/users/ada")).text


async def test_admin_signs_a_user_out_everywhere(admin: Visitor, log_in: Callable[..., Any], store: Store) -> None:
    await log_in("ada")
    assert "ends all sessions" in words((await admin.get("/console/users/ada/logout")).text)

    await admin.post("/console/users/ada/logout", reason="laptop stolen")

    assert "No active sessions" in words((await admin.get("/console/users/ada")).text)
    [entry] = await audited(store, "user.logout")
    assert (entry.target, entry.reason) == ("ada", "laptop stolen")


async def test_deletion_needs_the_typed_name(admin: Visitor, store: Store) -> None:
    assert "Type ada to confirm" in words((await admin.get("/console/users/ada/delete")).text)

    wrong = await admin.post("/console/users/ada/delete", typed="adda", htmx=True)
    assert (wrong.status_code, wrong.headers["hx-retarget"]) == (422, "#confirm")
    assert "Type ada to confirm." in words(wrong.text)
    assert await store.run(read_account("ada")) is not None

    right = await admin.post("/console/users/ada/delete", typed="ada")
    assert right.headers["location"] == "/console/users"
    assert "Deleted ada." in words((await admin.get("/console/users")).text)
    assert (await admin.get("/console/users/ada")).status_code == 404
    assert [entry.result for entry in await audited(store, "user.delete")] == ["ok", "refused"]


async def test_last_administrator_cannot_be_removed(admin: Visitor, store: Store) -> None:
    # The administrator of the settings is disabled, so that grace is the last one; her browser goes on.
    for path, fields in (("/console/users/grace/roles", {"roles": "admin"}), ("/console/users/admin/disable", {})):
        await admin.post(path, fields)
    admin.client.cookies.clear()
    assert (await admin.post("/console/login", username="grace", password=PASSWORD)).status_code == 303
    await admin.get("/console/users/grace")

    roles = await admin.post("/console/users/grace/roles", roles="viewer")
    disabled = await admin.post("/console/users/grace/disable")
    deleted = await admin.post("/console/users/grace/delete", typed="grace")

    assert [answer.status_code for answer in (roles, disabled, deleted)] == [409, 409, 409]
    for answer in (roles, disabled, deleted):
        assert "create another one first" in words(answer.text)
    assert await roles_of(store, "grace") == (Role.ADMIN,)
    assert (await admin.get("/console/users")).status_code == 200


async def test_account_from_the_settings_keeps_its_roles_and_cannot_be_deleted(admin: Visitor, store: Store) -> None:
    page = (await admin.get("/console/users/admin")).text

    assert "comes from the server's settings" in words(page)
    assert "/console/users/admin/roles" not in page
    assert "/console/users/admin/delete" not in page
    for path, fields in (("roles", {"roles": "viewer"}), ("delete", {"typed": "admin"})):
        answer = await admin.post(f"/console/users/admin/{path}", fields)
        assert answer.status_code == 409
        assert "Set by the server's settings" in words(answer.text)
    assert await roles_of(store, "admin") == (Role.ADMIN,)


@pytest.mark.parametrize("path", ["", "/disable", "/password", "/logout", "/delete"])
async def test_unknown_user_is_not_found(admin: Visitor, path: str) -> None:
    for name in ("nobody", "a%20b", "%3Cb%3E"):
        answer = await admin.get(f"/console/users/{name}{path}")
        assert answer.status_code == 404
        assert "No such user" in words(answer.text)


async def test_admin_lists_and_revokes_any_token(admin: Visitor) -> None:
    for name, kind in (("billing", "service"), ("laptop", "personal")):
        fields = {"name": name, "kind": kind, "role": "producer", "lifetime": "604800"}
        assert (await admin.post("/console/account/tokens/new", fields)).status_code == 201

    page = (await admin.get("/console/tokens")).text
    assert "2 API tokens" in words(page)
    paths = [html.unescape(path) for path in re.findall(r'href="(/console/tokens/[0-9a-f]{16}/revoke[^"]*)"', page)]
    assert len(paths) == 2
    dialog = (await admin.get(paths[0])).text
    assert "Revoke “laptop”?" in words(dialog)
    [target] = re.findall(r'action="(/console/tokens/[^"]+/revoke[^"]*)"', dialog)

    answer = await admin.post(html.unescape(target))

    assert answer.headers["location"] == "/console/tokens"
    assert "1 API token" in words((await admin.get("/console/tokens")).text)
    assert (await admin.get(paths[0])).status_code == 404
    assert (await admin.post(html.unescape(target))).status_code == 404


async def test_service_token_of_a_deleted_user_can_be_revoked(admin: Visitor, another: Callable[[], Visitor]) -> None:
    grace = another()
    assert (await grace.post("/console/login", username="grace", password=PASSWORD)).status_code == 303
    await grace.get("/console/account")
    for name, kind in (("billing", "service"), ("laptop", "personal")):
        fields = {"name": name, "kind": kind, "role": "viewer", "lifetime": "604800"}
        assert (await grace.post("/console/account/tokens/new", fields)).status_code == 201
    dialog = words((await admin.get("/console/users/grace/delete")).text)
    assert "Its service tokens keep working: billing." in dialog
    await admin.post("/console/users/grace/delete", typed="grace")

    [path] = re.findall(r'href="(/console/tokens/[0-9a-f]{16}/revoke[^"]*)"', (await admin.get("/console/tokens")).text)
    assert "Revoke “billing”?" in words((await admin.get(html.unescape(path))).text)
    answer = await admin.post(html.unescape(path))

    assert answer.headers["location"] == "/console/tokens"
    assert "0 API tokens" in words((await admin.get("/console/tokens")).text)


async def test_operator_cannot_see_users_or_tokens(visit: Callable[[Role], Any]) -> None:
    operator: Visitor = await visit(Role.OPERATOR)

    assert 'href="/console/users"' not in (await operator.get("/console")).text
    for path in ("/console/users", "/console/users/operator", "/console/new-user", "/console/tokens"):
        assert (await operator.get(path)).status_code == 403


async def test_an_end_date_is_set_changed_and_removed(admin, log_in):
    await admin.post("/console/new-user", username="temp", roles="viewer", ends_at="2999-01-31T06:00")
    assert 'value="2999-01-31T06:00"' in (await admin.get("/console/users/temp/end-date")).text
    assert "31 Jan 2999, 06:00" in words((await admin.get("/console/users/temp")).text)

    wrong = await admin.post("/console/users/ada/end-date", ends_at="soon")
    assert (wrong.status_code, 'value="soon"' in wrong.text) == (422, True)

    await admin.post("/console/users/ada/end-date", ends_at="2020-01-31T06:00")
    assert "Ended" in words((await admin.get("/console/users")).text)
    assert await log_in("ada") == 401

    await admin.post("/console/users/ada/end-date", ends_at="")
    assert await log_in("ada") == 303


async def test_list_does_not_explain_single_sign_on_while_it_is_off(admin: Visitor) -> None:
    assert "Single sign-on" not in await admin.text("/console/users")


async def test_an_administrator_cannot_reset_their_own_password(stranger, store):
    await store.run(create_account("Eve@example.com", password_hash=PASSWORD_HASH, roles=[Role.ADMIN], origin="api"))
    await stranger.post("/console/login", username="Eve@example.com", password=PASSWORD)
    before, path = await store.run(read_account("Eve@example.com")), "/console/users/eve@example.com"

    page = await stranger.text(path)
    answers = [await stranger.get(f"{path}/password"), await stranger.post(f"{path}/password")]

    assert ("Change password" in page, "Reset password" in page) == (True, False)
    assert [answer.headers["location"] for answer in answers] == ["/console/account/password"] * 2
    assert await store.run(read_account("Eve@example.com")) == before
