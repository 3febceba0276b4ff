"""The incident for job types that mostly expire."""

from datetime import UTC, datetime

import pytest

from leaseforge.features.statistics.history import TypeStatistics
from leaseforge_control.alerts.messages import find_due_messages
from leaseforge_control.alerts.model import AlertFilter, AlertRule
from leaseforge_control.incidents.expiry import check_expiry
from leaseforge_control.incidents.model import Expired, Incident, Signals
from leaseforge_control.incidents.rules import SEE_WORKERS
from leaseforge_control.incidents.store import list_open, sync_incidents
from tests.api.support import evaluate_incidents, expire_jobs

pytestmark = pytest.mark.slow

DAY_S = 86_400


@pytest.mark.parametrize(
    ("expired", "completed", "dead", "opens"),
    [(19, 0, 0, False), (20, 0, 0, True), (20, 19, 0, True), (20, 20, 0, False), (20, 10, 10, False)],
)
def test_at_least_twenty_and_over_half_must_expire(expired, completed, dead, opens):
    types = [TypeStatistics("code", completed, 500, dead, (), (), expired), TypeStatistics("busy", 9000, 0, 0, (), ())]

    found = list(check_expiry(Signals(expired={"sms": Expired(expired, types)})))

    assert [incident.key for incident in found] == (["jobs_expired:sms:code"] if opens else [])


async def find_record(store):
    return next((record for record in await store.run(list_open()) if record.incident.kind == "jobs_expired"), None)


async def test_known_expiry_resolves_its_alert_and_stays_known_for_weeks(store, redis_client, client, admin):
    await expire_jobs(store, redis_client, "sms", 20)
    await evaluate_incidents(store)
    record = await find_record(store)
    rule = AlertRule("on-call", "Slack", b"", AlertFilter(), announced={record.id: record.incident.title})

    response = await client.post(f"/api/incidents/{record.id}/mute", json={"known": True}, headers=admin)

    assert response.json()["known_by"]
    assert "jobs_expired" not in (await client.get("/api/system/health", headers=admin)).text
    assert [message.event for message in find_due_messages(rule, [await find_record(store)], record.opened_at)] == [
        "closed"
    ]
    redis_client.delete(*redis_client.keys("lf:*stats:*"))
    for days in (0, 31):
        await evaluate_incidents(store, after_s=days * DAY_S)
    assert (await find_record(store)).is_muted
    await evaluate_incidents(store, after_s=41 * DAY_S)
    assert await find_record(store) is None


async def test_other_incidents_cannot_be_known(store, client, admin):
    [record] = await store.run(sync_incidents([Incident("no_worker", "", "", SEE_WORKERS)], datetime.now(UTC)))

    response = await client.post(f"/api/incidents/{record.id}/mute", json={"known": True}, headers=admin)

    assert (response.status_code, "only for expired jobs" in response.text) == (400, True)
