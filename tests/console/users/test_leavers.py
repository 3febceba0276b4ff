"""What the pages and the audit log say about accounts and tokens whose access ends."""

import pytest

from leaseforge_auth import keys
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.permissions import Role, permissions_of
from leaseforge_auth.accounts.declared import lock_removed_accounts
from leaseforge_auth.accounts.store import change_account, create_account, declare_account
from leaseforge_auth.tokens.api_tokens import ApiTokens, TokenKind
from tests.console.conftest import PASSWORD, PASSWORD_HASH
from tests.support.raw_client import raw_client

MARK = "Cannot manage users or tokens"


@pytest.fixture
async def token(store, admin):
    """The service token `deploy` of the administrator `ada`. It has the role `admin`."""
    await store.run(create_account("ada", password_hash=PASSWORD_HASH, roles=[Role.ADMIN], origin="api"))
    ada = Identity("ada", (Role.ADMIN,), permissions_of([Role.ADMIN]), "token")
    await ApiTokens(store).create(ada, name="shop", kind=TokenKind.SERVICE, roles=[Role.PRODUCER])
    return await ApiTokens(store).create(ada, name="deploy", kind=TokenKind.SERVICE, roles=[Role.ADMIN])


async def test_a_service_token_that_lost_rights_is_marked_and_told_why(admin, token):
    assert MARK not in await admin.text("/console/tokens")

    await admin.submit("/console/users/ada/disable")

    assert (await admin.text("/console/tokens")).count(MARK) == 1
    for path in ("/api/users/ada", f"/api/tokens/{token.id}"):
        answer = await admin.client.delete(path, headers={"Authorization": f"Bearer {token.text}"})
        assert "only while its creator is an active administrator" in answer.json()["detail"]


async def test_a_creator_with_a_password_need_not_sign_in_to_keep_a_service_token_whole(store, token, redis_url):
    with raw_client(redis_url) as raw:
        raw.hset(keys.account("ada"), "last_login_at", 1)

    identity, _ = await ApiTokens(store).identify(token.text)

    assert identity.permissions == permissions_of([Role.ADMIN])


async def test_a_service_token_does_not_get_the_queue_limit_of_its_creator(store, token):
    await store.run(change_account("ada", roles=[Role.OPERATOR], queues=("mail",)))

    identity, _ = await ApiTokens(store).identify(token.text)

    assert identity.queues is None


@pytest.mark.parametrize("action", ["disable", "end-date", "delete"])
async def test_each_dialog_that_ends_access_lists_the_service_tokens(admin, token, action):
    text = await admin.text(f"/console/users/ada/{action}")

    assert {"deploy", "shop"} == set(text.partition("service tokens keep working: ")[2].partition(".")[0].split(", "))


async def test_an_account_that_left_the_settings_says_so_and_can_be_deleted(admin, store):
    await store.run(declare_account("dora", password_hash=PASSWORD_HASH, roles=[Role.VIEWER]))
    await lock_removed_accounts(store, ["admin"])

    page = await admin.text("/console/users/dora")

    assert "Status Removed" in page
    assert "Delete…" in page
    assert "Reset password" not in page


async def test_a_token_can_be_revoked_while_its_account_is_removed(admin, store):
    await store.run(declare_account("dora", password_hash=PASSWORD_HASH, roles=[Role.VIEWER]))
    dora = Identity("dora", (Role.VIEWER,), permissions_of([Role.VIEWER]), "token")
    token = await ApiTokens(store).create(dora, name="laptop", kind=TokenKind.PERSONAL, roles=[Role.VIEWER])
    await lock_removed_accounts(store, ["admin"])

    await admin.submit(f"/console/tokens/{token.id}/revoke")

    await store.run(declare_account("dora", password_hash=PASSWORD_HASH, roles=[Role.VIEWER]))
    assert await ApiTokens(store).listed("dora", offset=0) == ((), 0)


@pytest.mark.parametrize(
    ("change", "sentence"),
    [
        ({"ends_at": "2999-01-31T09:30:00+01:00"}, "set the end date of dora to 2999-01-31 08:30 UTC"),
        ({"ends_at": None}, "removed the end date of dora"),
        ({"roles": ["operator"], "queues": ["mail"]}, "changed user dora : roles from viewer to operator Details"),
        ({"roles": ["viewer"], "disabled": True}, "disabled user dora"),
        ({"password": PASSWORD}, "reset the password of dora"),
        ({"roles": ["operator"], "password": PASSWORD}, "roles from viewer to operator, new password"),
    ],
)
async def test_the_audit_log_names_what_changed(admin, store, token, change, sentence):
    await store.run(create_account("dora", password_hash="x", roles=[Role.VIEWER], origin="api", queues=("mail",)))

    await admin.client.patch("/api/users/dora", json=change, headers={"Authorization": f"Bearer {token.text}"})

    assert sentence in await admin.text("/console/audit?target=dora")


async def test_the_changes_to_an_account_include_its_creation(admin):
    await admin.submit("/console/new-user", username="dora")

    assert "admin created user dora" in await admin.text("/console/audit?target=dora")


async def test_a_revoked_token_is_found_by_its_name(admin, token):
    await admin.submit(f"/console/tokens/{token.id}/revoke")

    assert "admin revoked API token deploy" in await admin.text("/console/audit?q=deploy")


async def test_a_refused_sign_in_shows_its_cause(admin, stranger, store, token):
    await store.run(change_account("ada", disabled=True))

    await stranger.post("/console/login", username="ada", password=PASSWORD)

    assert "ada tried to sign in and was refused: account disabled" in await admin.text("/console/audit")
