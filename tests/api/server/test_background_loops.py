"""A crash of a background loop, a damaged record or slow work does not take the server down."""

import asyncio
import threading
from datetime import UTC, datetime

import pytest
from structlog.testing import capture_logs

from leaseforge.model import limits
from leaseforge.model.keys import system_key
from leaseforge.model.states import JobState
from leaseforge.observability import heartbeats
from leaseforge_api import runtime
from leaseforge_api.server import query_check
from leaseforge_control.background import statistics_rollup
from leaseforge_control.background.wait_counter import WaitCounter
from leaseforge_control.incidents import rules
from leaseforge_control.incidents.model import Incident
from leaseforge_control.incidents.store import list_open, sync_incidents
from tests.api.conftest import PASSWORD, serving
from tests.support import eventually
from tests.support.live_queue import LiveQueue
from tests.support.memory import complete

LOOPS = {
    "alerts": (runtime, "run_alert_dispatcher"),
    "bulk": (runtime, "run_bulk_operations"),
    "failovers": (runtime.FailoverWatcher, "run"),
    "incidents": (runtime.IncidentEvaluator, "run"),
    "journal": (runtime, "_copy_to_postgres"),
    "live": (runtime.Live, "run"),
    "statistics": (runtime, "run_statistics_rollup"),
    "waits": (WaitCounter, "run"),
}


async def test_crashed_loops_are_restarted_and_fail_the_liveness_probe_if_they_stay_down(store, admin, monkeypatch):
    runs = dict.fromkeys(LOOPS, 0)
    for name, (owner, attribute) in LOOPS.items():

        async def crash(*_, name=name):
            runs[name] += 1
            raise ZeroDivisionError

        monkeypatch.setattr(owner, attribute, crash)

    with capture_logs():
        async with serving(store) as client:
            await eventually(lambda: min(runs.values()) >= 2)
            enqueued = await client.post("/api/jobs", json={"type": "echo"}, headers=admin)
            login = await client.post("/api/auth/login", json={"username": "admin", "password": PASSWORD})
            at_first = await client.get("/livez")
            monkeypatch.setattr(heartbeats, "DOWN_AFTER_S", 0)
            later = await client.get("/livez")

    assert (enqueued.status_code, login.status_code, at_first.status_code) == (201, 200, 200)
    assert (later.status_code, later.json()) == (503, {"status": "failing", "loops": list(LOOPS)})


async def test_a_server_trims_a_queue_that_has_no_worker(store, redis_url, monkeypatch):
    monkeypatch.setattr(statistics_rollup, "TRIM_EVERY_S", 0)
    with LiveQueue(redis_url) as queue:
        old, new = complete(queue, 2)
        queue.age("completed", [old], 2 * limits.KEEP_ENDED_MS)

        async with serving(store):
            await eventually(lambda: [job.id for job in queue.jobs(JobState.COMPLETED)] == [new])


@pytest.mark.parametrize("damaged", [b"{", b'{"id":"\xff"}', b"[]"])
async def test_a_damaged_record_is_skipped_and_logged_once(client, admin, redis_client, damaged):
    redis_client.hset(system_key("incidents:open"), "broken", damaged)
    redis_client.lpush(system_key("incidents:closed"), damaged)
    redis_client.hset(system_key("alerts"), "broken", damaged)
    form = {"username": "admin", "password": PASSWORD}
    await client.post("/console/login", data=form, headers={"Sec-Fetch-Site": "same-origin"})
    pages = ["", "/queues", "/jobs", "/incidents", "/alerts"]
    paths = ["/metrics", "/api/incidents", "/api/incidents?state=closed", "/api/alerts"]

    with capture_logs() as logs:
        for path in paths + [f"/console{page}" for page in pages]:
            assert (await client.get(path, headers=admin)).status_code == 200, path

    kinds = [line["kind"] for line in logs if line["event"] == "record_damaged"]
    assert sorted(kinds) == ["AlertRule", "IncidentRecord"]


async def test_an_incident_replaces_a_damaged_record_with_its_key(store, redis_client):
    incident = Incident("no_worker", "No worker", "Start one.", rules.SEE_WORKERS, queue="mail")
    redis_client.hset(system_key("incidents:open"), incident.key, b"damaged")

    await store.run(sync_incidents([incident], datetime.now(UTC)))

    assert incident in [record.incident for record in await store.run(list_open())]


async def test_probes_answer_while_the_first_query_waits_for_the_openapi_document(store, admin, monkeypatch):
    started, may_finish = threading.Event(), threading.Event()

    def build(_app):
        started.set()
        assert may_finish.wait(30)
        return {("/api/queues", "GET"): {}}

    monkeypatch.setattr(query_check, "_parameters", build)
    async with serving(store) as client:
        first = asyncio.create_task(client.get("/api/queues?colour=red", headers=admin))
        await eventually(started.is_set)
        probe = await client.get("/livez")
        may_finish.set()

        assert (probe.status_code, (await first).status_code) == (200, 400)
