"""The incident for a service token that is about to expire."""

import re
from datetime import UTC, datetime

import pytest

from leaseforge_auth import keys
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.permissions import Permission, Role
from leaseforge_auth.tokens.api_tokens import ApiTokens, TokenKind
from leaseforge_control.alerts.messages import find_due_messages
from leaseforge_control.alerts.model import AlertFilter, AlertRule
from leaseforge_control.incidents.store import list_open
from tests.api.support import evaluate_incidents
from tests.console.browsing import words
from tests.support.raw_client import raw_client

DAY_S = 86_400
OWNER = Identity("hopper", (Role.ADMIN,), frozenset(Permission), "cli")


@pytest.fixture
def create_token(store, redis_url):
    async def create(*, lasts=90, left=13, unused=0, kind=TokenKind.SERVICE, name="webshop"):
        """Creates a token and moves its times. All numbers are days."""
        ttl_s = lasts and lasts * DAY_S
        token = await ApiTokens(store).create(OWNER, name=name, kind=kind, roles=[Role.VIEWER], ttl_s=ttl_s)
        days = {"created_at": left - lasts, "expires_at": left} if lasts else {}
        days |= {} if unused is None else {"last_used_at": -unused}
        times = {field: token.created_at_ms + count * DAY_S * 1000 for field, count in days.items()}
        with raw_client(redis_url) as raw:
            raw.hset(keys.api_token(token.id), mapping=times)
        return token

    return create


async def evaluate(store, *, after_days=0):
    await evaluate_incidents(store, after_s=after_days * DAY_S)
    return [record for record in await store.run(list_open()) if record.incident.kind == "token_expiring"]


@pytest.mark.parametrize(
    ("token", "opens"),
    [
        ({}, True),
        ({"left": 15}, False),
        ({"lasts": 15}, True),
        ({"lasts": 14}, False),
        ({"lasts": None}, False),
        ({"unused": 31}, True),
        ({"unused": 36}, False),
        ({"unused": None}, False),
        ({"kind": TokenKind.PERSONAL}, False),
    ],
)
async def test_a_long_lived_service_token_in_use_warns_two_weeks_ahead(store, create_token, token, opens):
    await create_token(**token)

    assert len(await evaluate(store)) == opens


async def test_only_those_who_may_see_the_token_see_its_name_and_owner(store, create_token, visit, redis_url):
    token = await create_token()
    records = await evaluate(store)

    admin = await visit(Role.ADMIN)
    for path in ("/console", "/console/incidents"):
        assert "Token webshop, created by hopper. It stops working on" in words((await admin.get(path)).text)
    operator = await visit(Role.OPERATOR)
    texts = [(await operator.get(path)).text for path in ("/console/incidents", "/console", "/metrics")]
    for path in ("/api/incidents", "/api/system/health"):
        texts.append((await operator.client.get(path, headers={"Authorization": f"Bearer {token.text}"})).text)
    [alert] = find_due_messages(AlertRule("on-call", "Slack", b"", AlertFilter()), records, datetime.now(UTC))
    with raw_client(redis_url) as raw:
        stored = [str(raw.hgetall(key)) for key in raw.scan_iter("lf:*incident*", _type="hash")]

    assert all("A service token expires soon" in text for text in (texts[0], *texts[3:], alert.title, str(stored)))
    assert not [text for text in (*texts, str(alert), *stored) if "webshop" in text or "hopper" in text]
    assert "/tokens" not in texts[0]


async def test_each_token_has_an_incident_until_it_is_revoked(store, create_token):
    first, second = await create_token(), await create_token(name="billing")
    await evaluate(store)

    await ApiTokens(store).revoke(first.id, owner=None)

    is_cleared = {record.incident.subject: bool(record.cleared_at) for record in await evaluate(store)}
    assert is_cleared == {first.id: True, second.id: False}


@pytest.mark.parametrize("is_replaced", [False, True])
async def test_expiry_does_not_resolve_the_incident(store, create_token, redis_url, is_replaced):
    token = await create_token(left=1)
    [before] = await evaluate(store)
    with raw_client(redis_url) as raw:
        raw.delete(keys.api_token(token.id))

    [record] = await evaluate(store, after_days=1.5)
    assert (record.id, record.incident.title, record.cleared_at) == (before.id, "A service token has expired", None)

    if is_replaced:
        await create_token(left=90)
    [record] = await evaluate(store, after_days=1.6 if is_replaced else 2.1)
    assert record.cleared_at


async def test_incident_leads_to_a_replacement_and_stays_until_that_is_used(store, create_token, visit, redis_url):
    old = await create_token(left=1)
    [record] = await evaluate(store)
    admin, fields = await visit(Role.ADMIN), {"replaces": old.id, "role": "viewer", "lifetime": str(90 * DAY_S)}

    form = await admin.get(f"/console{record.incident.action.path}")
    created, again = [await admin.post("/console/account/tokens/new", **fields) for _ in range(2)]

    assert "Replace “webshop”?" in words(form.text)
    assert (created.status_code, again.status_code) == (201, 409)
    assert "created a replacement for API token webshop" in await admin.text("/console/audit")
    [record] = await evaluate(store)
    assert ("its replacement" in record.incident.cause, record.incident.action.path) == (True, "/tokens")
    with raw_client(redis_url) as raw:
        raw.delete(keys.api_token(old.id))
    [record] = await evaluate(store, after_days=1.5)
    assert (record.incident.title, record.cleared_at) == ("A service token has expired", None)

    identity, _ = await ApiTokens(store).identify(re.search(r"lf_[0-9a-f]{16}_[\w-]{43}", created.text)[0])

    [record] = await evaluate(store, after_days=1.6)
    assert (identity.username, bool(record.cleared_at)) == ("service:webshop", True)
