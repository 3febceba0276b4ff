"""Pages, routes and exports work with the deepest JSON that the server accepts."""

import csv
import json

import pytest

from leaseforge.common.redaction import MASK
from leaseforge.core.queries.jobs import get_job
from leaseforge.features.schedules.actions import get_schedule
from leaseforge.model.steps import StepKind
from tests.api.support import claim_next
from tests.console.conftest import PASSWORD
from tests.console.furnished import Texts, furnish, walk
from tests.console.job_detail.test_edit import dead_job, edit, send
from tests.support.live_queue import LiveQueue
from tests.support.steps import start, steps_of, suspend

# 128 levels. Masking needs more of Python's stack for arrays than for objects.
DEEP = '{"a":' + "[" * 126 + '{"password":"hunter2","to":"ada"}' + "]" * 126 + "}"
VALUE = json.loads(DEEP)
MASKED = json.loads(DEEP.replace("hunter2", MASK))


@pytest.fixture
async def api(admin, another):
    client = another().client
    answer = await client.post("/api/auth/login", json={"username": "admin", "password": PASSWORD})
    client.headers["authorization"] = f"Bearer {answer.json()['access_token']}"
    return client


@pytest.fixture
async def furnished(store):
    await furnish(store, Texts(payload=VALUE, result=DEEP.encode()))


@pytest.mark.usefixtures("furnished")
async def test_every_page_opens_without_the_secret(admin):
    opened = set()
    async for path, answer in walk(admin):
        assert (answer.status_code, "hunter2" in answer.text) == (200, False), path
        opened.add(path.partition("?")[0].rpartition("/")[2])

    assert {"payload", "result", "edit", "daily"} <= opened


@pytest.mark.usefixtures("furnished")
async def test_every_route_that_reads_jobs_answers_without_the_secret(api):
    jobs = (await api.get("/api/jobs?arguments=ada")).json()["items"]
    [completed] = [job["id"] for job in jobs if job["status"] == "completed"]
    lists = ("jobs", "dlq", "delayed", "leases", "approvals", "schedules", "schedules/daily")
    details = [f"jobs/{job['id']}{part}" for job in jobs for part in ("", "/steps", "/family")]

    for path in (*lists, *details, f"jobs/{completed}/steps/1"):
        answer = await api.get(f"/api/{path}")
        assert (answer.status_code, "hunter2" in answer.text) == (200, False), path
    shown = (await api.get(f"/api/jobs/{completed}")).json()
    revealed = (await api.post(f"/api/jobs/{completed}/reveal", json={"reason": "a test"})).json()

    assert (shown["payload"], shown["result"]) == (MASKED, MASKED)
    assert (revealed["payload"], revealed["result"]) == (VALUE, VALUE)


@pytest.mark.usefixtures("furnished")
async def test_exports_have_every_level(admin):
    lines = await admin.get("/console/export/jobs.jsonl?q=state:completed&payloads=1")
    table = await admin.get("/console/export/jobs.csv?q=state:completed&payloads=1")

    [row] = csv.DictReader(table.text.splitlines())
    assert (lines.json()["payload"], lines.json()["result"]) == (MASKED, MASKED)
    assert (json.loads(row["payload"]), json.loads(row["result"])) == (MASKED, MASKED)


async def test_the_request_around_a_payload_does_not_count(api, store):
    job = {"type": "echo", "payload": VALUE}
    dead = await dead_job(store)

    answers = [
        await api.post("/api/jobs", json=job),
        await api.post("/api/jobs/bulk", json={"jobs": [job]}),
        await api.post(f"/api/jobs/{dead}/retry", json={"payload": VALUE}),
        await api.post(f"/api/jobs/{dead}/signals", json={"name": "paid", "value": VALUE}),
        await api.put("/api/schedules/daily", json={"job": job, "cron": "0 3 29 2 *"}),
    ]

    assert [answer.text for answer in answers if not answer.is_success] == []


async def test_the_editor_changes_the_innermost_value(admin, store):
    job_id = await dead_job(store, DEEP.encode())

    preview = await edit(admin, job_id, lambda text: text.replace("ada", "eve"))
    await send(admin, job_id, preview.text)

    assert (await store.run(get_job(job_id))).payload.decode() == DEEP.replace("ada", "eve")


async def test_forms_take_it_indented(admin, store, redis_url):
    indented = json.dumps(VALUE, indent=2)
    schedule = {"name": "sync", "every": "1h", "timezone": "UTC", "overlap": "skip", "missed": "skip"}
    with LiveQueue(redis_url) as queue:
        waiting = start(queue)
        suspend(queue, waiting, StepKind.SIGNAL)

        await admin.submit(f"/console/jobs/{waiting.id}/steps/1/signal", value=indented)
        await admin.submit("/console/new-schedule", **schedule, type="echo", queue="mail", payload=indented)
        await admin.submit("/console/jobs/new", type="echo", queue="mail", payload=indented)

        assert json.loads(steps_of(queue, waiting.id)["wait"].value) == VALUE
    assert json.loads((await store.run(get_schedule("sync"))).job.payload) == VALUE
    assert json.loads((await claim_next(store, "mail")).payload) == VALUE
