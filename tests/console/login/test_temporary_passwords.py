"""A password that an administrator hands over works only to choose a new one."""

import re

import pytest

from leaseforge_auth.access.permissions import Role
from leaseforge_auth.accounts.store import change_account, create_account, read_account
from tests.console.browsing import hidden_fields, words
from tests.console.conftest import PASSWORD, PASSWORD_HASH

NEW = "violet ladder tractor"
FORM = "/console/login/password"


async def add_dora(store, *, is_temporary=True):
    roles = [Role.VIEWER]
    await store.run(
        create_account("dora", password_hash=PASSWORD_HASH, roles=roles, origin="api", is_temporary=is_temporary)
    )


async def log_in_to_api(visitor, password):
    return await visitor.client.post("/api/auth/login", json={"username": "dora", "password": password})


@pytest.mark.parametrize("path", ["/console/new-user", "/console/users/dora/password"])
async def test_a_generated_password_admits_nobody_until_it_is_replaced(admin, stranger, store, path):
    if "dora" in path:
        await add_dora(store, is_temporary=False)
    shown = await admin.submit(path, username="dora", roles="viewer")
    temporary = re.search(r'id="secret">([^<]+)', shown.text)[1]

    refused = await log_in_to_api(stranger, temporary)
    assert (refused.status_code, "the password is temporary" in refused.json()["detail"]) == (403, True)
    form = await stranger.post("/console/login", username="dora", password=temporary, next="/console/workers")
    assert "Choose a password" in words(form.text)
    assert form.headers["cache-control"] == "no-store"
    assert not stranger.client.cookies

    fields = hidden_fields(form.text, FORM) | {"username": "dora", "new": NEW, "again": NEW}
    saved = await stranger.post(FORM, fields)

    assert saved.headers["location"] == "/console/workers"
    assert (await stranger.get("/console/workers")).status_code == 200
    assert [(await log_in_to_api(stranger, password)).status_code for password in (temporary, NEW)] == [401, 200]
    assert "The temporary password no longer works" in words((await stranger.post(FORM, fields)).text)
    log = await admin.text("/console/audit")
    assert log.count("dora tried to sign in and was refused: temporary password") == 1  # over the API
    assert log.count("dora entered their temporary password") == 1
    assert "dora signed in with a new password" in log


@pytest.mark.parametrize(
    ("new", "again", "problem"),
    [
        (PASSWORD, PASSWORD, "Must differ from the temporary password."),
        (f" {PASSWORD} ", f" {PASSWORD} ", "Must differ from the temporary password."),
        (NEW, f"{NEW}s", "The passwords do not match."),
        ("short", "short", "Must have at least 8 characters"),
        ("", "", "Must have at least 8 characters"),
    ],
)
async def test_an_unfit_new_password_changes_nothing(stranger, store, new, again, problem):
    await add_dora(store)

    answer = await stranger.post(FORM, username="dora", password=PASSWORD, new=new, again=again)

    assert (answer.status_code, problem in words(answer.text)) == (422, True)
    assert hidden_fields(answer.text, FORM)["password"] == PASSWORD
    assert (await store.run(read_account("dora"))).has_temporary_password
    assert not stranger.client.cookies


@pytest.mark.parametrize("case", ["wrong", "disabled", "not temporary"])
async def test_the_form_needs_the_temporary_password_of_an_enabled_account(stranger, store, case):
    await add_dora(store, is_temporary=case != "not temporary")
    await store.run(change_account("dora", disabled=case == "disabled"))

    password = "wrong" if case == "wrong" else PASSWORD
    answer = await stranger.post(FORM, username="dora", password=password, new=NEW, again=NEW)

    assert answer.status_code == 401
    assert (await store.run(read_account("dora"))).password_hash == PASSWORD_HASH


async def test_another_site_cannot_send_the_form(stranger, store):
    await add_dora(store)
    fields = {"username": "dora", "password": PASSWORD, "new": NEW, "again": NEW}

    answer = await stranger.client.post(FORM, data=fields, headers={"Sec-Fetch-Site": "cross-site"})

    assert answer.status_code == 403
    assert (await store.run(read_account("dora"))).has_temporary_password


async def test_the_form_is_throttled_like_a_sign_in(stranger, store):
    await add_dora(store)

    answers = [await stranger.post(FORM, username="dora", password="wrong", new=NEW, again=NEW) for _ in range(8)]

    assert 429 in [answer.status_code for answer in answers]


async def test_a_password_from_the_api_is_not_temporary(admin, stranger, store):
    await add_dora(store)
    login = await stranger.client.post("/api/auth/login", json={"username": "admin", "password": PASSWORD})
    headers = {"Authorization": f"Bearer {login.json()['access_token']}"}

    await stranger.client.patch("/api/users/dora", json={"password": NEW}, headers=headers)

    assert (await log_in_to_api(stranger, NEW)).is_success
