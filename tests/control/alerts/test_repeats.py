"""Trouble that worsens or returns alerts again, and no alert is lost while its destination is down."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from unittest.mock import Mock

import pytest

from leaseforge.features.workers.model import WorkerState
from leaseforge_control.alerts.messages import MAX_UNSENT
from leaseforge_control.background.alert_dispatcher import dispatch_alerts
from leaseforge_control.incidents.alert_rules import check_alert_rules
from leaseforge_control.incidents.model import MAX_EVENTS, Outage, Signals
from leaseforge_control.incidents.rules import find_incidents
from leaseforge_control.incidents.store import change_incident, list_incidents, list_open, sync_incidents
from tests.api.conftest import serving
from tests.console.sample import snapshot, worker
from tests.control.alerts.test_delivery import SENDER, WARNING, add_rule
from tests.support.webhook import serve_webhook

pytestmark = pytest.mark.slow

TROUBLE = replace(WARNING, count=3, unit="jobs failed")
WORSE = replace(TROUBLE, is_critical=True, count=4)


class Timeline:
    """Evaluates incidents and sends alerts on a fast clock."""

    def __init__(self, store, webhook, client, headers):
        self.store, self.webhook, self.client, self.headers = store, webhook, client, headers
        self.now = datetime.now(UTC)

    async def find(self, *incidents, after_s=10):
        """Returns the event and title of the messages that arrive."""
        self.now += timedelta(seconds=after_s)
        before = len(self.webhook.accepted)
        await self.store.run(sync_incidents([*incidents, *await self.store.run(check_alert_rules())], self.now))
        while await dispatch_alerts(self.store, SENDER, "server", self.now):
            pass
        return [f"{each['event']} {each['title'].partition('] ')[2]}" for each in self.webhook.accepted[before:]]

    async def record(self):
        [record] = await self.store.run(list_open())
        return record

    async def act(self, action, **body):
        path = f"/api/incidents/{(await self.record()).id}/{action}"
        (await self.client.post(path, json=body, headers=self.headers)).raise_for_status()


@pytest.fixture(scope="module")
async def client(store, paused_incident_loops):
    async with serving(store, ALERT_PRIVATE_HOSTS="127.0.0.1") as connected:
        yield connected


@pytest.fixture
async def timeline(store, client, admin):
    with serve_webhook() as webhook:
        await add_rule(store, webhook.url)
        yield Timeline(store, webhook, client, admin)
    delivered = [(each["incident_id"], each["event"]) for each in webhook.accepted]
    assert len(set(delivered)) == len(delivered), "a receiver would drop a message as a duplicate"


AGAIN = ["opened send failed", "closed Replaced: send failed"]


def lost(*numbers):
    workers = [worker(id=f"w{number}", pid=number, state=WorkerState.LOST) for number in numbers]
    return find_incidents(snapshot(*workers), Signals())


@pytest.mark.parametrize(("action", "body"), [("assign", {}), ("acknowledge", {}), ("mute", {"seconds": 3600})])
async def test_a_warning_that_turns_critical_alerts_once_more(timeline, action, body):
    await timeline.find(TROUBLE)
    await timeline.act(action, **body)

    assert await timeline.find(WORSE) == AGAIN
    record = await timeline.record()
    assert (record.acknowledged_by, record.is_muted) == (None, False)
    assert [await timeline.find(each) for each in (TROUBLE, WORSE)] == [[], []]


@pytest.mark.parametrize(("body", "count", "after_s"), [({"seconds": 60}, 4, 60), ({}, 14, 10)])
async def test_trouble_that_outlasts_its_mute_alerts_again(timeline, body, count, after_s):
    await timeline.find(WORSE)
    await timeline.act("mute", **body)

    assert await timeline.find(replace(WORSE, count=7)) == []
    assert await timeline.find(replace(WORSE, count=count), after_s=after_s) == AGAIN


@pytest.mark.parametrize("action", ["acknowledge", "mute"])
@pytest.mark.parametrize(("count", "threshold"), [(2, 12), (10, 20), (33, 66)])
async def test_handled_trouble_alerts_again_when_it_has_doubled_and_grown_by_ten(timeline, action, count, threshold):
    await timeline.find(replace(WORSE, count=count))
    await timeline.act(action)

    assert await timeline.find(replace(WORSE, count=threshold - 1), after_s=86_400) == []
    assert await timeline.find(replace(WORSE, count=threshold)) == AGAIN
    assert await timeline.find(replace(WORSE, count=10 * threshold)) == []


async def test_a_stored_acknowledgement_without_a_threshold_gets_one_from_its_count(timeline):
    await timeline.find(WORSE)
    record = await timeline.record()
    await timeline.store.run(change_incident(record.id, lambda stored: replace(stored, acknowledged_by="ada")))

    assert await timeline.find(replace(WORSE, count=13)) == []
    assert await timeline.find(replace(WORSE, count=14)) == AGAIN


async def test_a_timed_mute_covers_the_growth_of_acknowledged_trouble(timeline):
    await timeline.find(WORSE)
    await timeline.act("acknowledge")
    await timeline.act("mute", seconds=3600)

    assert await timeline.find(replace(WORSE, count=2000)) == []


@pytest.mark.parametrize(("body", "messages"), [({}, AGAIN), ({"seconds": 3600}, [])])
async def test_a_new_event_ends_only_a_mute_without_a_time(timeline, body, messages):
    await timeline.find(replace(WORSE, events=("first",)))
    await timeline.act("mute", **body)

    assert await timeline.find(replace(WORSE, events=("first",))) == []
    assert await timeline.find(replace(WORSE, events=("first", "second"))) == messages


async def test_old_events_that_move_into_a_full_list_send_no_alert(timeline):
    def with_events(first):
        return replace(WORSE, events=tuple(str(number) for number in range(first, first + MAX_EVENTS)))

    await timeline.find(with_events(5))
    await timeline.act("acknowledge")

    assert await timeline.find(with_events(0)) == []
    assert await timeline.find(with_events(1)) == AGAIN


@pytest.mark.parametrize(("action", "status"), [("acknowledge", 404), ("mute", 404), ("assign", 200)])
async def test_an_old_id_cannot_silence_trouble_that_got_worse(timeline, client, admin, action, status):
    await timeline.find(TROUBLE)
    old_id = (await timeline.record()).id
    await timeline.find(WORSE)

    answer = await client.post(f"/api/incidents/{old_id}/{action}", json={}, headers=admin)

    record = await timeline.record()
    assert (answer.status_code, record.acknowledged_by, record.is_muted) == (status, None, False)
    assert record.id in answer.text


@pytest.mark.parametrize(("status", "closed"), [(200, ["Moved: send failed"]), (503, [])])
async def test_a_new_url_closes_the_alerts_of_the_old_one_if_that_works(timeline, client, admin, status, closed):
    await timeline.find(WORSE)
    (await client.put("/api/alerts/ops", json={"url": timeline.webhook.url}, headers=admin)).raise_for_status()
    timeline.webhook.status = lambda _: status

    with serve_webhook() as new:
        (await client.put("/api/alerts/ops", json={"url": new.url}, headers=admin)).raise_for_status()
        await timeline.find(WORSE)

    assert [each["title"].partition("] ")[2] for each in timeline.webhook.accepted[1:]] == closed
    assert new.events == ["opened"]


async def test_acknowledged_trouble_that_returns_alerts_each_time(timeline):
    await timeline.find(WORSE)
    for _ in range(3):
        await timeline.act("acknowledge")
        assert await timeline.find() == []

        assert await timeline.find(WORSE) == AGAIN
        assert (await timeline.record()).acknowledged_by is None


@pytest.mark.parametrize("is_dismissed", [False, True])
async def test_each_lost_worker_alerts_after_the_last_was_handled(timeline, is_dismissed):
    await timeline.find(*lost(1))
    for number in (2, 3):
        await (timeline.find() if is_dismissed else timeline.act("acknowledge"))

        messages = await timeline.find(*lost(*range(number if is_dismissed else 1, number + 1)))

        assert [message.split()[0] for message in messages] == ["opened", "closed"]
        assert (await timeline.record()).acknowledged_by is None


@pytest.mark.slow
@pytest.mark.parametrize("quiet_s", [60, 360])
async def test_two_hours_of_flapping_send_few_alerts(timeline, quiet_s):
    for _ in range(7200 // (quiet_s + 20)):
        await timeline.find(WORSE)
        await timeline.find()
        await timeline.find(after_s=quiet_s)

    assert timeline.webhook.events.count("opened") == 4


async def test_a_throttled_return_alerts_later_if_it_lasts(timeline):
    for found in ([WORSE], [], [WORSE], []):
        await timeline.find(*found)

    assert await timeline.find(WORSE) == []
    assert await timeline.find(WORSE, after_s=900) == AGAIN


async def test_a_known_mark_covers_only_its_errors_and_its_end_alerts_with_a_new_id(timeline):
    outage = Outage(timeline.now, timeline.now, ("LookupError",), "LookupError: no", 0)
    usual, other = replace(WORSE, outage=outage), replace(WORSE, outage=replace(outage, kinds=("ConnectionError",)))
    await timeline.find(usual)
    await timeline.act("mute", known=True)
    assert await timeline.find(usual) == ["closed Resolved: send failed"]

    assert await timeline.find(other) == ["opened send failed"]

    await timeline.act("mute", known=True)
    assert await timeline.find(other) == ["closed Resolved: send failed"]
    await timeline.act("unmute")
    assert await timeline.find(other) == ["opened send failed"]


async def test_a_chat_gets_no_message_for_a_replaced_alert(timeline, monkeypatch):
    monkeypatch.setattr("requests.post", post := Mock(return_value=Mock(status_code=200)))
    await add_rule(timeline.store, "mmosts://chat.internal/token")

    for found, after_s in (([TROUBLE], 10), ([WORSE], 10), ([], 10), ([], 300)):
        await timeline.find(*found, after_s=after_s)

    texts = [call.kwargs["data"] for call in post.call_args_list]
    assert [("turned critical" in text, "Resolved" in text) for text in texts] == [(0, 0), (1, 0), (0, 1)]


async def test_an_incident_that_closed_while_the_destination_was_down_is_sent_after_the_open_ones(timeline):
    timeline.webhook.status = lambda _: 503
    current = replace(TROUBLE, subject="charge", title="charge failed")
    for found, after_s in (([WORSE], 10), ([], 10), ([], 300), ([current], 30 * 86_400)):
        await timeline.find(*found, after_s=after_s)

    timeline.webhook.status = lambda _: 200

    assert await timeline.find(current, after_s=120) == [
        "opened charge failed",
        "opened Missed: send failed",
        "closed Resolved: Missed: send failed",
    ]


@pytest.mark.slow
async def test_missed_alerts_beyond_the_limit_are_counted(timeline):
    timeline.webhook.status = lambda _: 503
    await timeline.find(*(replace(TROUBLE, subject=str(number)) for number in range(MAX_UNSENT + 7)))
    for _ in range(2):
        await timeline.find(after_s=300)

    timeline.webhook.status = lambda _: 200
    messages = await timeline.find(after_s=120)

    assert messages.count("opened Missed: send failed") == MAX_UNSENT
    assert messages.count("opened Missed: 7 more alerts") == 1


async def test_other_rules_report_a_failing_one_and_its_new_url_gets_what_it_missed(timeline, client, admin):
    with serve_webhook() as broken:
        broken.status = lambda _: 404
        await add_rule(timeline.store, broken.url, "pager")
        for found in ([WORSE], [], []):
            await timeline.find(*found, after_s=60)

        assert "opened Alert rule pager cannot send" in await timeline.find(after_s=300)
        assert (await timeline.record()).incident.is_critical

        broken.status = lambda _: 200
        (await client.put("/api/alerts/pager", json={"url": broken.url + "2"}, headers=admin)).raise_for_status()
        await timeline.find()
        assert await timeline.find(after_s=300) == ["closed Resolved: Alert rule pager cannot send"]
        assert broken.accepted[0]["title"].endswith("Missed: send failed")


async def test_an_incident_keeps_no_error_message_once_its_cause_is_gone(timeline):
    error = "SMTPError: 550 no mailbox ada@example.com"
    outage = Outage(timeline.now, timeline.now, ("SMTPError",), error, 0)
    await timeline.find(replace(TROUBLE, error=error, latest_error=error, outage=outage))

    await timeline.find()
    await timeline.find(after_s=300)

    _, [closed] = await timeline.store.run(list_incidents(is_closed=True, offset=0, limit=5))
    assert (closed.incident.error, "ada@" in str(closed)) == ("SMTPError", False)
