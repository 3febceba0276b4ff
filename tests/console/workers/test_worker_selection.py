"""Quieting and resuming the selected workers, and the attempts in their rows."""

import re
from datetime import UTC, datetime, timedelta

from msgspec.structs import replace

from leaseforge.core.transitions.actions.queues import configure_queue
from leaseforge.features.workers.model import RecentAttempts, TypeAttempts, WorkerState
from leaseforge.features.workers.registration import register_worker
from leaseforge_console.formatting.filters import NOTHING
from leaseforge_control.incidents.model import Incident, Suspect
from leaseforge_control.incidents.rules import SEE_WORKERS
from leaseforge_control.incidents.store import sync_incidents
from tests.api.support import worker_report
from tests.console.browsing import words

DIALOG = "/console/selected-workers"


async def report(store, worker_id, **fields):
    """Reports a worker on the host of its first letter, and returns the reply with its command."""
    fields = {"host": worker_id[0], "pid": int(worker_id[1]), "attempts": RecentAttempts()} | fields
    return await store.run(register_worker(replace(worker_report(worker_id), **fields)))


async def test_a_host_is_quieted_with_one_reason_and_one_end(admin, store):
    until = (datetime.now(UTC) + timedelta(hours=1)).replace(second=0, microsecond=0)
    await report(store, "x1")
    await report(store, "x2")
    await report(store, "x3", state=WorkerState.QUIET)
    await report(store, "y1")
    dialog = await admin.text(f"{DIALOG}?action=quiet&all=1&q=x:")

    fields = {"worker": ["x1", "x2", "x3", "gone"], "reason": "new disk", "until": f"{until:%Y-%m-%dT%H:%M}"}
    await admin.post(f"{DIALOG}/quiet", fields)

    assert "Quiet 2 workers? x:1, x:2." in dialog
    replies = [await report(store, worker_id) for worker_id in ("x1", "x2", "x3", "y1")]
    quiet = ("quiet", until.timestamp() * 1000)
    assert [(reply.command, reply.until_ms) for reply in replies] == [quiet, quiet, ("", 0), ("", 0)]
    assert "Asked 2 workers to stop taking jobs. 2 others did not need it." in await admin.text("/console/workers")
    assert "quieted worker x1 “new disk”" in await admin.text("/console/audit")


async def test_the_dialog_names_the_queues_that_lose_all_their_workers(operator, store):
    await store.run(configure_queue("default", {"keep": 10}))
    await report(store, "x1")
    await report(store, "x2")

    assert "No other worker serves" not in await operator.text(f"{DIALOG}?action=quiet&worker=x1")
    assert "No other worker serves default" in await operator.text(f"{DIALOG}?action=quiet&worker=x1&worker=x2")


async def test_resuming_reaches_a_worker_that_has_not_gone_quiet_yet_and_spares_a_stop(operator, store):
    await report(store, "x1")
    await report(store, "x2", state=WorkerState.QUIET)
    await operator.get("/console/workers")
    await operator.post("/console/workers/x1/quiet")
    await operator.post("/console/workers/x2/stop")

    await operator.post(f"{DIALOG}/resume", {"worker": ["x1", "x2"]})

    assert [(await report(store, worker_id)).command for worker_id in ("x1", "x2")] == ["resume", "stop"]


async def test_an_end_in_the_past_quiets_nobody(operator, store):
    await report(store, "x1")
    await operator.get("/console/workers")

    answer = await operator.post(f"{DIALOG}/quiet", worker="x1", until="2020-01-01T00:00")

    assert (answer.status_code, (await report(store, "x1")).command) == (422, "")
    assert "Must be in the future" in words(answer.text)


async def test_rows_show_recent_attempts_and_mark_the_worker_that_fails(operator, viewer, store):
    suspect = Suspect("x:1", ("x1",), 60, 60)
    named = Incident("type_failing", "", "", SEE_WORKERS, queue="default", subject="echo", suspect=suspect)
    await store.run(sync_incidents([named], datetime.now(UTC)))
    await report(store, "x1", attempts=RecentAttempts(0, 60, (TypeAttempts("default", "echo", 0, 60),)))
    await report(store, "y1", attempts=RecentAttempts(1204, 0, (TypeAttempts("default", "echo", 1204, 0),)))
    await report(store, "z1", attempts=None)

    page = await operator.text("/console/workers")

    assert "x:1 Fails echo Active 0 / 4 0 60 default" in page
    assert "y:1 Active 0 / 4 1,204 0 default" in page
    assert f"z:1 Active 0 / 4 {NOTHING} {NOTHING} default" in page
    assert re.search("echo failed here.* echo default 0 60", await operator.text("/console/workers/x1"))
    assert "Quiet…" in await operator.text("/console/")
    assert "Quiet…" not in await viewer.text("/console/")
