"""Alert rules over HTTP."""

from collections.abc import AsyncIterator
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

import pytest

from leaseforge.model.keys import system_key
from leaseforge.store.async_store import Store
from leaseforge_control.alerts.store import change_rule, get_rule
from tests.api.conftest import Client, serving
from tests.support.webhook import serve_webhook

RULE = "/api/alerts/ops"


@pytest.fixture(scope="module")
async def client(store: Store) -> AsyncIterator[Client]:
    async with serving(store, ALERT_PRIVATE_HOSTS="127.0.0.1") as connected:
        yield connected


@pytest.mark.slow
async def test_rule_is_saved_tested_and_deleted_without_showing_its_url(
    client: Client, store: Store, admin: dict[str, str]
) -> None:
    client.headers.update(admin)
    with serve_webhook() as webhook:
        saved = await client.put(RULE, json={"url": f' "{webhook.url.replace("json", "Http")}?code=hunter2"\r\n'})
        assert (await client.post(f"{RULE}/test")).json() == {"delivered": True, "error": None}
    assert "test" in webhook.events
    assert not (await client.post(f"{RULE}/test")).json()["delivered"]
    listed, audit = await client.get("/api/alerts"), await client.get("/api/audit")
    assert "unreachable" in listed.json()["items"][0]["error"]
    assert "alert.save" in audit.text
    assert "hunter2" not in saved.text + listed.text + audit.text + repr(await store.run(get_rule("ops")))
    assert [(await client.delete(RULE)).status_code for _ in range(2)] == [204, 404]


@pytest.mark.parametrize(
    ("url", "is_kept"), [("", True), ("json://127.0.0.1:1/a", True), ("json://127.0.0.1:1/b", False)]
)
async def test_only_a_new_url_gets_open_incidents_again(
    client: Client, store: Store, admin: dict[str, str], url: str, is_kept: bool
) -> None:
    await client.put(RULE, json={"url": "json://127.0.0.1:1/a"}, headers=admin)
    never = datetime.max.replace(tzinfo=UTC)  # keeps the dispatcher away
    await store.run(
        change_rule("ops", lambda rule: rule and replace(rule, announced={"1": "No worker"}, retry_at=never))
    )
    await client.put(RULE, json={"url": url, "filter": {"queues": ["mail"]}}, headers=admin)
    rule = await store.run(get_rule("ops"))
    assert (rule.filter.queues, bool(rule.announced)) == (("mail",), is_kept)


@pytest.mark.parametrize(
    ("filter", "error"),
    [
        ({}, "required for a new rule"),
        ({"queues": ["q"] * 21}, "at most 20"),
        ({"quiet_hours": {"start": "24:00", "end": "07:00"}}, "two different times"),
        ({"quiet_hours": {"start": "22:00", "end": "07:00", "timezone": "../etc"}}, "Europe/Berlin"),
    ],
)
async def test_invalid_rule_is_refused(client: Client, admin: dict[str, str], filter: Any, error: str) -> None:
    answer = await client.put(RULE, json={"filter": filter}, headers=admin)
    assert answer.status_code == 400
    assert error in answer.text


async def test_the_time_zone_may_be_in_lower_case(client: Client, admin: dict[str, str]) -> None:
    filter = {"quiet_hours": {"start": "22:00", "end": "07:00", "timezone": "europe/berlin "}}
    with serve_webhook() as webhook:
        saved = await client.put(RULE, json={"url": webhook.url, "filter": filter}, headers=admin)
        await client.delete(RULE, headers=admin)
    assert saved.json()["filter"]["quiet_hours"]["timezone"] == "Europe/Berlin"


async def test_a_damaged_rule_is_listed_and_can_be_deleted(client, admin, redis_client):
    redis_client.hset(system_key("alerts"), "ops", b"not a rule")

    [rule] = (await client.get("/api/alerts", headers=admin)).json()["items"]

    assert (rule["name"], "damaged" in rule["error"]) == ("ops", True)
    assert [(await client.delete(RULE, headers=admin)).status_code for _ in range(2)] == [204, 404]
