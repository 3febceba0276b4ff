"""Incidents open once, close after five quiet minutes, and can be handled through the API."""

import asyncio
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest
import redis

from leaseforge import Schedule
from leaseforge.core.transitions.actions.jobs import promote_job, requeue_job
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.schedules.actions import delete_schedule, save_schedule
from leaseforge.features.statistics.history import Point
from leaseforge.features.workers.model import WorkerState
from leaseforge.model.keys import queue_key
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from leaseforge_control.background.incident_evaluator import IncidentEvaluator
from leaseforge_control.incidents import rules
from leaseforge_control.incidents.model import Incident, IncidentRecord, Signals
from leaseforge_control.incidents.storage_rules import SEE_SYSTEM
from leaseforge_control.incidents.store import change_incident, list_incidents, list_open, sync_incidents
from tests.api.conftest import Client
from tests.api.support import claim_job, claim_next, evaluate_incidents, kill_job, report_worker, settle
from tests.console.sample import ago, snapshot, worker
from tests.support.server_reports import HEALTHY, MEMORY

INCIDENT = Incident("no_worker", "No worker", "Start one.", rules.SEE_WORKERS, queue="mail", count=5, error="private")


async def sync(store: Store, after_s: int, *found: Incident) -> list[IncidentRecord]:
    return await store.run(sync_incidents(found, datetime.now(UTC) + timedelta(seconds=after_s)))


async def history(store: Store) -> list[str]:
    """Leaves out the warnings about the setup of the test's Redis."""
    _, closed = await store.run(list_incidents(is_closed=True, offset=0, limit=100))
    return [
        f"{record.incident.kind} {step}"
        for step, records in (("opened", [*closed, *await store.run(list_open())]), ("closed", closed))
        for record in records
        if record.incident.action != SEE_SYSTEM
    ]


async def test_competing_servers_open_and_close_an_incident_once(store: Store) -> None:
    for after_s, found in ((0, [INCIDENT]), (10, []), (310, [])):
        await asyncio.gather(*(sync(store, after_s, *found) for _ in range(5)))

    assert await history(store) == ["no_worker opened", "no_worker closed"]


async def test_returning_cause_restarts_the_five_minutes(store: Store) -> None:
    [opened] = await sync(store, 0, INCIDENT)
    await sync(store, 10)
    [returned] = await sync(store, 200, INCIDENT)
    assert [await sync(store, after_s) for after_s in (210, 490)] == [[], []]

    [closed] = await sync(store, 510)
    [again] = await sync(store, 520, INCIDENT)

    assert f"{opened.id}-2" == returned.id == closed.id != again.id


async def test_timed_mute_keeps_an_incident_open(store: Store) -> None:
    [opened] = await sync(store, 0, INCIDENT)
    until = opened.opened_at + timedelta(hours=1)
    await store.run(change_incident(opened.id, lambda record: replace(record, muted_until=until)))

    assert [len(await sync(store, after_s)) for after_s in (10, 3000, 3600)] == [0, 0, 1]


async def test_staged_faults_open_and_close(
    store: Store, redis_client: redis.Redis, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rules, "NO_WORKER_S", 0)
    monkeypatch.setattr(rules, "BEHIND_S", 0.001)
    await report_worker(store, "one")
    dead = await kill_job(store, "billing")
    for queue in ("default", "mail"):
        await store.run(enqueue_job(new_job("resize", queue=queue)))
    await store.run(save_schedule("late", new_job("echo"), Schedule("0 3 * * *")))
    redis_client.zadd(queue_key("default", "schedules"), {"late": 1000})
    await evaluate_incidents(store)

    await store.run(delete_schedule("late"))
    await store.run(requeue_job(dead, action_id="retry"))
    for queue in ("default", "mail", "billing"):
        await claim_next(store, queue)
    await evaluate_incidents(store)
    await evaluate_incidents(store, after_s=301)

    kinds = ("no_worker", "queue_behind", "schedule_late", "type_failing", "unknown_type")
    assert sorted(await history(store)) == [f"{kind} {step}" for kind in kinds for step in ("closed", "opened")]


@pytest.mark.parametrize(
    ("kind", "faulty"),
    [
        ("memory_high", Signals(servers=[replace(HEALTHY, memory=replace(MEMORY, limit=125))])),
        ("eviction", Signals(servers=[replace(HEALTHY, memory=replace(MEMORY, policy="allkeys-lru"))])),
        ("keys_evicted", Signals(servers=[replace(HEALTHY, memory=replace(MEMORY, evicted=4))])),
        ("leases_lost", Signals(throughput=[Point(ago(9), 0, 0, 0, 0, 0, recovered=2, fenced=0)])),
    ],
)
async def test_faulty_signal_opens_an_incident_until_it_is_healthy(store: Store, kind: str, faulty: Signals) -> None:
    healthy = Signals(servers=[HEALTHY], throughput=[Point(ago(9), 5, 5, 0, 0, 0, recovered=0, fenced=0)])

    for after_s, signals, expected in ((0, faulty, [kind]), (10, healthy, [kind]), (310, healthy, [])):
        await sync(store, after_s, *rules.find_incidents(snapshot(), signals))
        assert [record.incident.kind for record in await store.run(list_open())] == expected


async def test_crash_loop_opens_and_closes_one_incident(store: Store) -> None:
    lost = [worker(id=f"w{pid}", pid=pid, state=WorkerState.LOST) for pid in range(3)]

    for after_s, workers in ((0, lost[:1]), (10, lost), (20, lost[2:]), (30, [worker()]), (330, [worker()])):
        await sync(store, after_s, *rules.find_incidents(snapshot(*workers), Signals()))

    assert await history(store) == ["worker_lost opened", "worker_lost closed"]


async def test_second_crash_opens_an_incident_until_the_job_completes(store: Store) -> None:
    claimed = await claim_job(store)
    for expected in ([], ["job_crashes opened"]):
        await settle(store, claimed, Outcome.CRASH, error_kind="crash", delay_ms=60_000)
        await evaluate_incidents(store)
        assert await history(store) == expected
        await store.run(promote_job(claimed.id, action_id=claimed.token))
        claimed = await claim_next(store, "default")

    await settle(store, claimed, Outcome.COMPLETE)
    await evaluate_incidents(store)
    await evaluate_incidents(store, after_s=301)

    assert await history(store) == ["job_crashes opened", "job_crashes closed"]


async def test_unknown_type_opens_after_a_minute(store: Store) -> None:
    evaluator = IncidentEvaluator(store)
    await report_worker(store, "one")
    await store.run(enqueue_job(new_job("resize")))

    for after_s, expected in ((0, []), (30, []), (60, ["unknown_type opened"])):
        await evaluate_incidents(store, after_s=after_s, evaluator=evaluator)
        assert await history(store) == expected


async def test_operator_handles_an_incident(client: Client, admin: dict[str, str], store: Store) -> None:
    [opened] = await sync(store, 0, INCIDENT)
    path = f"/api/incidents/{opened.id}"

    username = (await client.post(f"{path}/acknowledge", headers=admin)).json()["acknowledged_by"]
    await client.post(f"{path}/assign", json={"assignee": username}, headers=admin)
    await client.post(f"{path}/mute", json={"reason": "deploy"}, headers=admin)
    await sync(store, 10, replace(INCIDENT, count=9))

    listed = await client.get("/api/incidents", headers=admin)
    [shown] = [item for item in listed.json()["items"] if item["id"] == opened.id]
    assert (shown["assignee"], shown["count"], shown["muted_until_count"]) == (username, 9, 15)
    assert "private" not in listed.text
    assert 'leaseforge_incidents_open{severity="muted"} 1.0' in (await client.get("/metrics", headers=admin)).text
    entry = (await client.get("/api/audit", headers=admin)).json()["items"][0]
    assert (entry["action"], entry["target"], entry["reason"]) == ("incident.mute", opened.id, "deploy")
    await sync(store, 20, replace(INCIDENT, count=15))
    records = await store.run(list_open())
    assert INCIDENT.key in [record.incident.key for record in records]
    assert not any(record.is_muted for record in records)


@pytest.mark.parametrize(("action", "body"), [("mute", {}), ("mute", {"seconds": 0}), ("assign", {"assignee": "who"})])
async def test_invalid_action_is_refused(
    client: Client, admin: dict[str, str], store: Store, action: str, body: dict[str, object]
) -> None:
    [opened] = await sync(store, 0, replace(INCIDENT, count=None))

    assert (await client.post(f"/api/incidents/{opened.id}/{action}", json=body, headers=admin)).status_code == 400
