"""`GET /api/jobs/{id}/stream`. tests/faults/test_streams.py follows it through restarts."""

import asyncio
import json
import re

import pytest

from leaseforge import named_job
from leaseforge.core.queries.jobs import get_job
from leaseforge.core.transitions.actions.jobs import delete_job
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.errors import StoreUnavailable
from leaseforge_auth.access.permissions import Role
from leaseforge_auth.errors import NotAuthenticated
from tests.api.events.test_events import running  # noqa: F401
from tests.api.support import claim_next, settle
from tests.support import eventually
from tests.support.streams import emit_call

# ruff: noqa: F811


@pytest.fixture
async def job(client, store, bearer):
    """A running job of the producer."""
    await client.post("/api/jobs", json={"type": "answer"}, headers=bearer(Role.PRODUCER))
    return await claim_next(store, "default")


def parse(text):
    events = re.findall(r"id: (.*)\nevent: (.*)\ndata: (.*)\n\n", text)
    return [(event_id, kind, json.loads(data)) for event_id, kind, data in events]


async def read_until(lines, wanted):
    async with asyncio.timeout(20):
        while await anext(lines) != wanted:
            pass


async def test_the_creator_gets_the_values_as_they_are_and_can_resume(client, store, bearer, job):
    text = "password=hunter2\n\nevent: end\r\u2028😀"
    await store.run(emit_call(job, text, {"n": 1}, step="write"))
    await settle(store, job, Outcome.COMPLETE)
    path, headers = f"/api/jobs/{job.id}/stream", bearer(Role.PRODUCER)

    answer = await client.get(path, headers=headers)

    events = parse(answer.text)
    assert [event[1:] for event in events] == [
        ("start", {"part": "write", "value": None}),
        ("value", {"part": "write", "value": text}),
        ("value", {"part": "write", "value": {"n": 1}}),
        ("end", {"part": "", "value": "completed"}),
    ]
    assert answer.text.splitlines() == answer.text.split("\n")[:-1]
    assert answer.headers["x-accel-buffering"] == "no"
    assert parse((await client.get(path, headers=headers | {"Last-Event-ID": events[1][0]})).text) == events[2:]
    assert parse((await client.get(path, headers=headers | {"Last-Event-ID": ""})).text) == events
    assert (await client.get(path, headers=headers | {"Last-Event-ID": "x"})).status_code == 400


async def test_other_accounts_are_refused(client, bearer, job):
    theirs = await client.post("/api/jobs", json={"type": "answer"}, headers=bearer(Role.ADMIN))

    for role, job_id, status in (
        (Role.ADMIN, job.id, 403),
        (Role.VIEWER, job.id, 403),
        (Role.PRODUCER, theirs.json()["id"], 404),
        (Role.PRODUCER, "nonsense", 404),
    ):
        assert (await client.get(f"/api/jobs/{job_id}/stream", headers=bearer(role))).status_code == status, role


async def test_a_job_from_python_is_for_the_account_that_it_names(client, store, bearer):
    headers = bearer(Role.ADMIN)
    own = await client.post("/api/jobs", json={"type": "a", "queue": "other"}, headers=headers)
    account = (await store.run(get_job(own.json()["id"]))).created_by
    nobodys, named = await store.run(enqueue_jobs([named_job("a", {}), named_job("a", {}, created_by=account)]))
    for _ in range(2):
        await settle(store, await claim_next(store, "default"), Outcome.COMPLETE)

    refusal = await client.get(f"/api/jobs/{nobodys.id}/stream", headers=headers)

    assert (refusal.status_code, "`created_by`" in refusal.json()["detail"]) == (403, True)
    assert "event: end" in (await client.get(f"/api/jobs/{named.id}/stream", headers=headers)).text


async def test_only_the_servers_limit_counts_and_a_closed_stream_frees_its_place(running, bearer, job, monkeypatch):
    monkeypatch.setattr("leaseforge_control.live.poller.MAX_STREAMS_PER_USER", 0)
    monkeypatch.setattr("leaseforge_control.live.poller.MAX_JOB_STREAMS", 1)

    def open_stream():
        return running.client.stream("GET", f"/api/jobs/{job.id}/stream", headers=bearer(Role.PRODUCER))

    async def is_admitted():
        async with open_stream() as answer:
            return answer.status_code == 200

    async with open_stream() as first, open_stream() as second:
        assert (first.status_code, second.status_code) == (200, 503)
    await eventually(is_admitted)


@pytest.mark.parametrize("cause", ["stop", "revocation", "deletion"])
async def test_a_stream_closes_without_an_end(running, store, bearer, job, monkeypatch, cause):
    async def refuse(*_):
        raise NotAuthenticated

    await store.run(emit_call(job, "a"))
    await settle(store, job, Outcome.RELEASE)
    async with running.client.stream("GET", f"/api/jobs/{job.id}/stream", headers=bearer(Role.PRODUCER)) as answer:
        lines = answer.aiter_lines()
        await read_until(lines, "event: value")

        if cause == "stop":
            running.stop()
        elif cause == "revocation":
            monkeypatch.setattr("leaseforge_api.events.stream.identify_bearer", refuse)
        else:
            await store.run(delete_job(job.id))

        rest = [line async for line in lines if line.startswith("event:")]
    assert rest == (["event: gone"] if cause == "deletion" else [])


async def test_a_stream_reports_an_outage_and_catches_up(running, store, bearer, job, monkeypatch):
    async def fail(*_):
        raise StoreUnavailable("Redis is away")

    monkeypatch.setattr("leaseforge_api.streams.routes.HEARTBEAT_S", 0)
    async with running.client.stream("GET", f"/api/jobs/{job.id}/stream", headers=bearer(Role.PRODUCER)) as answer:
        lines = answer.aiter_lines()
        await read_until(lines, ": still here")
        with monkeypatch.context() as outage:
            outage.setattr(store, "run", fail)
            await read_until(lines, "event: trouble")

        await store.run(emit_call(job, "a"))

        await read_until(lines, 'data: {"part":"","value":"a"}')
