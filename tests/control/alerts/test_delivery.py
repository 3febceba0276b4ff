"""Which alerts are sent, to which destinations, and how often."""

import asyncio
import json
from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any
from unittest.mock import Mock

import pytest

from leaseforge.features.alerts.calls import MAX_RULES
from leaseforge.model.errors import BadInput
from leaseforge.store.async_store import Store
from leaseforge_api.settings import ServerSettings
from leaseforge_control.alerts.destinations import DestinationError
from leaseforge_control.alerts.messages import find_due_messages
from leaseforge_control.alerts.model import AlertFilter, AlertRule, Message, QuietHours
from leaseforge_control.alerts.sender import AlertSender
from leaseforge_control.alerts.store import change_rule, get_rule
from leaseforge_control.background.alert_dispatcher import dispatch_alerts
from leaseforge_control.incidents.lifecycle import CLOSE_AFTER
from leaseforge_control.incidents.model import Incident, IncidentRecord, Signals
from leaseforge_control.incidents.rules import SEE_WORKERS, find_incidents
from leaseforge_control.incidents.store import sync_incidents
from tests.api.conftest import SECRET
from tests.console.sample import snapshot
from tests.support.webhook import Webhook, serve_webhook

NOW = datetime(2026, 7, 1, 21, tzinfo=UTC)
LATER = NOW + CLOSE_AFTER
WARNING = Incident("type_failing", "send failed", "New error.", SEE_WORKERS, queue="mail", subject="send", error="x@y")
CRITICAL = replace(WARNING, title="charge failed", subject="charge", is_critical=True)


def new_sender(secret: str = SECRET) -> AlertSender:
    environ = {
        "LEASEFORGE_AUTH_SECRET": secret,
        "LEASEFORGE_ALERT_PRIVATE_HOSTS": "127.0.0.1,chat.internal",
        "LEASEFORGE_WEB_URL": "https://example.com/jobs",
        "LEASEFORGE_ROOT_PATH": "/jobs",
    }
    return AlertSender(ServerSettings.read(environ))


SENDER = new_sender()


@pytest.fixture
def webhook() -> Iterator[Webhook]:
    with serve_webhook() as running:
        yield running


async def add_rule(store: Store, url: str, name: str = "ops") -> None:
    rule = AlertRule(name, await SENDER.check(url), SENDER.encrypt(url), AlertFilter())
    await store.run(change_rule(name, lambda _: rule))


async def close_incidents(store: Store) -> None:
    await store.run(sync_incidents([], NOW))
    await store.run(sync_incidents([], LATER))


@pytest.mark.parametrize(
    ("filter", "incident", "is_sent"),
    [
        (AlertFilter(queues=("billing", "ma*"), types=("send",)), WARNING, True),
        (AlertFilter(queues=("billing",)), WARNING, False),
        (AlertFilter(queues=("*",)), replace(WARNING, queue=""), False),
        (AlertFilter(types=("charge",)), WARNING, False),
        (AlertFilter(types=("send",)), replace(WARNING, kind="schedule_late"), False),
        (AlertFilter(critical_only=True), WARNING, False),
        (AlertFilter(critical_only=True), CRITICAL, True),
        (AlertFilter(quiet_hours=QuietHours("22:00", "07:00")), WARNING, True),
        (AlertFilter(quiet_hours=QuietHours("22:00", "07:00", "Europe/Berlin")), WARNING, False),
        (AlertFilter(quiet_hours=QuietHours("22:00", "07:00", "Asia/Tokyo")), WARNING, False),
        (AlertFilter(quiet_hours=QuietHours("20:00", "21:00")), WARNING, True),
        (AlertFilter(quiet_hours=QuietHours("21:00", "22:00")), CRITICAL, True),
        (AlertFilter(quiet_hours=QuietHours("21:00", "22:00", except_critical=False)), CRITICAL, False),
    ],
)
def test_filter_and_mute_decide_what_is_sent(filter: AlertFilter, incident: Incident, is_sent: bool) -> None:
    rule, record = AlertRule("ops", "Slack", b"", filter), IncidentRecord("1", incident, NOW)
    assert bool(find_due_messages(rule, [record], NOW)) is is_sent
    assert not find_due_messages(rule, [replace(record, muted_until=LATER)], NOW)


async def test_several_servers_send_one_message_on_open_and_one_on_close(
    store: Store, webhook: Webhook, redis_client: Any
) -> None:
    async def dispatch_on_all_servers() -> None:
        for holders in ("abc", "de"):
            await asyncio.gather(*(dispatch_alerts(store, SENDER, holder, NOW) for holder in holders))
            assert redis_client.delete("lf:{sys}:leader:alerts")

    await add_rule(store, webhook.url + "?+Authorization=Bearer%20a+b")
    [record] = await store.run(sync_incidents([WARNING], NOW))
    await dispatch_on_all_servers()
    await close_incidents(store)
    await dispatch_on_all_servers()

    opened, closed = webhook.accepted
    assert (opened["title"], closed["title"]) == ("[development] send failed", "[development] Resolved: send failed")
    assert opened["incident_id"] == closed["incident_id"] == record.id
    assert opened["message"] == "New error.\nhttps://example.com/jobs/console/workers"
    assert webhook.headers["Authorization"] == "Bearer a+b"


@pytest.mark.parametrize("status", [500, 307])
async def test_failed_message_is_retried_later_and_blocks_no_other(store: Store, webhook: Webhook, status: int) -> None:
    await add_rule(store, webhook.url)
    await add_rule(store, "json://chat.internal", "broken")
    await store.run(sync_incidents([WARNING, CRITICAL], NOW))
    webhook.status = lambda message: status if "charge" in message["title"] else 200
    for _ in range(2):
        await dispatch_alerts(store, SENDER, "a", NOW)
    assert webhook.requests == 1
    assert (await store.run(get_rule("ops"))).error == f"the destination answered with HTTP status {status}"

    await dispatch_alerts(store, SENDER, "a", NOW + timedelta(seconds=10))
    webhook.status = lambda _: 200
    await dispatch_alerts(store, SENDER, "a", LATER)
    assert [message["type"] for message in webhook.accepted] == ["warning", "failure"]
    assert (await store.run(get_rule("ops"))).error is None


async def test_pagerduty_incident_is_triggered_and_resolved(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    post = Mock(return_value=Mock(status_code=202))
    monkeypatch.setattr("requests.post", post)
    await add_rule(store, "pagerduty://integration@key")
    [record] = await store.run(sync_incidents([CRITICAL], NOW))
    await dispatch_alerts(store, SENDER, "a", NOW)
    await close_incidents(store)
    await dispatch_alerts(store, SENDER, "a", LATER)
    sent = [json.loads(call.kwargs["data"]) for call in post.call_args_list]
    assert [(e["event_action"], e["dedup_key"]) for e in sent] == [("trigger", record.id), ("resolve", record.id)]


async def test_job_type_cannot_mention_a_whole_chat(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    post = Mock(return_value=Mock(status_code=200))
    monkeypatch.setattr("requests.post", post)
    await add_rule(store, "mmosts://chat.internal/token")
    await store.run(sync_incidents([replace(WARNING, title="@all <!channel> failed")], NOW))
    await dispatch_alerts(store, SENDER, "a", NOW)
    assert "@\u200ball <\u200b!channel> failed" in json.loads(post.call_args.kwargs["data"])["text"]


def test_error_of_postgres_is_not_sent() -> None:
    [incident] = find_incidents(snapshot(), Signals(journal_error="Failing row contains (ada@example.com)"))
    [message] = find_due_messages(
        AlertRule("ops", "Slack", b"", AlertFilter()), [IncidentRecord("1", incident, NOW)], NOW
    )
    assert "ada@" not in str(message)


async def test_urls_follow_a_rotation_of_the_secret(store: Store, webhook: Webhook) -> None:
    new_secret = SECRET[::-1] + "new"
    await add_rule(store, webhook.url)
    await dispatch_alerts(store, new_sender(new_secret), "a", NOW)
    assert "enter it again" in str((await store.run(get_rule("ops"))).error)

    await dispatch_alerts(store, new_sender(f"{new_secret},{SECRET}"), "a", LATER)
    await store.run(sync_incidents([WARNING], LATER))
    await dispatch_alerts(store, new_sender(new_secret), "a", LATER)
    assert webhook.events == ["opened"]


async def test_number_of_rules_is_limited(store: Store) -> None:
    for number in [*range(MAX_RULES), 0]:
        await add_rule(store, "pover://user@token", str(number))
    with pytest.raises(BadInput, match="delete one first"):
        await add_rule(store, "pover://user@token")


@pytest.mark.parametrize(
    ("url", "service"),
    [
        ("https://hooks.slack.com/services/T1/B1/C1", "Slack"),
        ("slack://xoxb-1-2-abc/#ops", "Slack"),
        ("mailtos://user:password@example.com?smtp=chat.internal&to=ops@example.com", "Email"),
        ("workflows://chat.internal/workflow/signature", "Microsoft Teams"),
        ("mmosts://chat.internal/token", "Mattermost"),
        ("discord://1234567890/token", "Discord"),
        ("tgram://123456789:token/1", "Telegram"),
        ("gchat://workspace/key/token", "Google Chat"),
    ],
)
async def test_listed_services_are_accepted(url: str, service: str) -> None:
    assert await SENDER.check(url) == service


@pytest.mark.parametrize(
    ("url", "error"),
    [
        ("syslog://", "must start with"),
        ("json://chat.internal syslog://", "without spaces"),
        ("slack://", "not a complete"),
        ("json://[", "not a complete"),
        ("json://localhost", "private address"),
        ("json://chat.internal@169.254.0.7", "private address"),
        ("json://[::1]", "private address"),
        ("json://2130706433", "private address"),
        ("mailto://user:password@example.com?smtp=10.0.0.1", "private address"),
        ("json://chat.internal?redirect=yes", "only have the options"),
        ("slack://T1/B1/C1?%74emplate=/etc/passwd", "only have the options"),
    ],
)
async def test_unsafe_urls_are_refused(url: str, error: str) -> None:
    with pytest.raises(DestinationError, match=error):
        await SENDER.check(url)


@pytest.mark.parametrize("suffix", ["?to=a;redirect=yes", "?to=a%26redirect=yes", ";redirect=yes", "%3Fredirect=yes"])
async def test_options_cannot_be_smuggled(store: Store, webhook: Webhook, suffix: str) -> None:
    webhook.status = lambda _: 307
    await add_rule(store, webhook.url + suffix)
    await store.run(sync_incidents([WARNING], NOW))
    await dispatch_alerts(store, SENDER, "a", NOW)
    assert webhook.requests == 1


async def test_the_link_keeps_its_percent_encoding(webhook: Webhook, monkeypatch: pytest.MonkeyPatch) -> None:
    message = Message("opened", "1", "failed", "", "/jobs?q=type%3A%22a%26b%22+100%25", False)
    link = f"https://example.com/jobs/console{message.path}"

    await SENDER.send(AlertRule("a", "Webhook", SENDER.encrypt(webhook.url), AlertFilter()), message)
    post = Mock(return_value=Mock(status_code=202))
    monkeypatch.setattr("requests.post", post)
    await SENDER.send(AlertRule("b", "PagerDuty", SENDER.encrypt("pagerduty://a@b"), AlertFilter()), message)

    assert webhook.accepted[0]["link"] == link
    assert json.loads(post.call_args.kwargs["data"])["links"] == [{"href": link}]
