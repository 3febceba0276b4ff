"""API tokens: who may create which token, and how long it works."""

from dataclasses import replace

import pytest

from leaseforge.model.errors import BadInput
from leaseforge_auth import keys
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.permissions import Permission, Role
from leaseforge_auth.accounts.store import create_account
from leaseforge_auth.errors import NotAuthenticated, NotPermitted
from leaseforge_auth.tokens.api_tokens import MAX_TTL_S, ApiTokens, TokenKind
from tests.support.raw_client import raw_client

ADA = Identity("ada", (Role.ADMIN,), frozenset(Permission), "session")
TOKEN_MANAGER = replace(ADA, permissions=ADA.permissions - {Permission.USERS_WRITE})


@pytest.fixture
async def api_tokens(store):
    await store.run(create_account("ada", password_hash="x", roles=[Role.ADMIN], origin="api"))
    return ApiTokens(store)


async def create(api_tokens, maker=ADA, **fields):
    defaults = {"name": "deploy", "kind": TokenKind.PERSONAL, "roles": [Role.VIEWER]}
    return await api_tokens.create(maker, **defaults | fields)


@pytest.mark.parametrize(
    ("maker", "kind", "ttl_s"),
    [
        (ADA, TokenKind.PERSONAL, None),
        (TOKEN_MANAGER, TokenKind.SERVICE, None),
        (ADA, TokenKind.SERVICE, 0),
        (ADA, TokenKind.SERVICE, MAX_TTL_S + 1),
    ],
)
async def test_a_lifetime_beyond_the_limits_is_refused(api_tokens, maker, kind, ttl_s):
    with pytest.raises(BadInput, match="expires_in_seconds"):
        await create(api_tokens, maker, kind=kind, ttl_s=ttl_s)


@pytest.mark.parametrize("grant", [{"roles": [Role.ADMIN]}, {"roles": [], "permissions": [Permission.USERS_WRITE]}])
async def test_a_token_gets_no_permission_that_its_maker_lacks(api_tokens, grant):
    with pytest.raises(NotPermitted, match="users:write"):
        await create(api_tokens, TOKEN_MANAGER, **grant)


async def test_an_administrator_token_cannot_be_limited_to_queues(api_tokens):
    with pytest.raises(BadInput, match="cannot limit an administrator"):
        await create(api_tokens, roles=[Role.ADMIN], queues=["mail"])


async def test_a_service_token_without_an_expiry_works(api_tokens):
    token = await create(api_tokens, kind=TokenKind.SERVICE, ttl_s=None)

    identity, verified = await api_tokens.identify(token.text)

    assert (identity.username, verified.expires_at_ms) == ("service:deploy", None)


async def test_a_personal_token_is_refused_when_redis_has_lost_its_account(api_tokens, redis_url):
    token = await create(api_tokens)
    assert (await api_tokens.identify(token.text))[0].roles == (Role.ADMIN,)
    with raw_client(redis_url) as raw:
        raw.delete(keys.account("ada"))

    with pytest.raises(NotAuthenticated, match="unknown, expired or revoked"):
        await api_tokens.identify(token.text)


async def test_the_token_of_a_password_account_expires_but_never_pauses(api_tokens, redis_url):
    token = await create(api_tokens)
    with raw_client(redis_url) as raw:
        raw.hset(keys.account("ada"), "last_login_at", 1)

        assert (await api_tokens.identify(token.text))[0].username == "ada"
        assert raw.ttl(keys.api_token(token.id)) > 0


async def test_the_list_of_an_account_has_no_tokens_of_others(api_tokens):
    own = await create(api_tokens)
    await create(api_tokens, replace(ADA, username="grace"))

    listed, total = await api_tokens.listed("ada", offset=0)

    assert ([token.id for token in listed], total) == ([own.id], 1)
