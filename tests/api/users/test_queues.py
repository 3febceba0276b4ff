"""The field `queues` of accounts and tokens."""

import json

import pytest

from leaseforge_auth.access.permissions import Role
from leaseforge_auth.accounts.store import read_account
from tests.api.conftest import serving

ADA = {"username": "ada", "roles": ["operator"], "password": "correct horse battery"}


@pytest.fixture
async def ada(client, admin, store, tokens):
    """Creates an operator of `mail` and `shop.*`. Calling it returns the header of a new login."""
    created = await client.post("/api/users", json=ADA | {"queues": [" mail", "shop.*", "mail"]}, headers=admin)
    assert created.json()["queues"] == ["mail", "shop.*"]

    async def log_in():
        return {"Authorization": f"Bearer {tokens.issue(await store.run(read_account('ada'))).token}"}

    return log_in


async def queues_of(client, headers):
    return (await client.get("/api/auth/me", headers=headers)).json().get("queues")


async def create_token(client, headers, **fields):
    answer = await client.post(
        "/api/tokens", json={"name": "shop", "permissions": ["jobs:enqueue"]} | fields, headers=headers
    )
    return {"Authorization": f"Bearer {answer.json()['token']}"} if answer.status_code == 201 else answer


async def test_a_change_of_queues_ends_logins_and_other_changes_keep_the_limit(client, admin, ada):
    before = await ada()

    await client.patch("/api/users/ada", json={"queues": ["billing"]}, headers=admin)
    assert (await client.get("/api/auth/me", headers=before)).status_code == 401
    for change in ({"roles": ["producer"]}, {"disabled": False}):
        await client.patch("/api/users/ada", json=change, headers=admin)
        assert await queues_of(client, await ada()) == ["billing"]

    unlimited = (await client.patch("/api/users/ada", json={"queues": None}, headers=admin)).json()
    assert ("queues" in unlimited, unlimited["roles"]) == (False, ["producer"])
    entries = (await client.get("/api/audit?action=user.change", headers=admin)).json()["items"]
    assert entries[0]["detail"] == {"before": {"queues": ["billing"]}, "after": {"queues": "all"}}


@pytest.mark.parametrize(
    ("method", "path", "body", "text"),
    [
        ("POST", "/api/users", ADA | {"username": "bo", "roles": ["admin"], "queues": ["mail"]}, "administrator"),
        ("POST", "/api/users", ADA | {"username": "bo", "queues": ["shop.*.eu"]}, "'shop.*.eu'"),
        ("PATCH", "/api/users/ada", {"roles": ["admin"]}, "administrator"),
        ("PATCH", "/api/users/ada", {"queues": []}, "queues"),
        ("PATCH", "/api/users/ada", {"queues": [f"q{number}" for number in range(21)]}, "20"),
        ("POST", "/api/tokens", {"name": "t", "role": "admin", "queues": ["mail"]}, "administrator"),
        ("POST", "/api/tokens", {"name": "t", "role": "viewer", "queues": ["*"]}, "'*'"),
    ],
)
async def test_an_invalid_limit_is_refused_by_name(method, path, body, text, client, admin, ada):
    answer = await client.request(method, path, json=body, headers=admin)

    assert (answer.status_code, answer.json()["errors"][0]["field"]) == (400, "queues")
    assert text in answer.json()["detail"]
    assert await queues_of(client, await ada()) == ["mail", "shop.*"]


async def test_a_token_never_has_more_queues_than_its_creator(client, admin, ada):
    login = await ada()
    inherited, narrower = await create_token(client, login), await create_token(client, login, queues=["shop.eu*"])
    for wider in ("billing", "shop*", "mail*"):
        refused = await create_token(client, login, queues=["mail", wider])
        assert (refused.status_code, f"the queue {wider} " in refused.json()["detail"]) == (403, True)

    await client.patch("/api/users/ada", json={"queues": None}, headers=admin)

    assert await queues_of(client, inherited) == ["mail", "shop.*"]
    assert await queues_of(client, narrower) == ["shop.eu*"]
    listed = (await client.get("/api/tokens?user=ada", headers=admin)).json()["items"]
    assert sorted(token["queues"] for token in listed) == [["mail", "shop.*"], ["shop.eu*"]]


async def test_a_personal_token_follows_the_queues_of_its_account(client, admin, ada):
    await client.patch("/api/users/ada", json={"queues": None}, headers=admin)
    login = await ada()
    unlimited, for_mail = await create_token(client, login), await create_token(client, login, queues=["mail"])

    await client.patch("/api/users/ada", json={"queues": ["billing"]}, headers=admin)

    assert (await queues_of(client, unlimited), await queues_of(client, for_mail)) == (["billing"], [])
    for headers, queue, status in ((unlimited, "billing", 201), (unlimited, "mail", 403), (for_mail, "mail", 403)):
        answer = await client.post("/api/jobs", json={"type": "echo", "queue": queue}, headers=headers)
        assert answer.status_code == status


async def test_each_start_takes_the_queues_from_the_settings(store, admin):
    for queues in (["mail"], ["billing"], None):
        async with serving(store, USERS=json.dumps([ADA | {"queues": queues}])) as client:
            account = await store.run(read_account("ada"))
            assert (account.roles, account.queues) == ((Role.OPERATOR,), queues and tuple(queues))
            assert (await client.patch("/api/users/ada", json={"queues": ["a"]}, headers=admin)).status_code == 409
