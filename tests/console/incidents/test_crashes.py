"""Incidents about crashes are current, complete and name the right cause."""

from itertools import count

import pytest
from msgspec import structs

from leaseforge.core.transitions.actions.jobs import DeleteOptions, cancel_job, delete_job
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.workers.crashes import record_crash
from leaseforge.features.workers.model import WorkerState
from leaseforge.features.workers.registration import register_worker
from leaseforge_control.incidents.monitor import IncidentMonitor
from leaseforge_control.incidents.store import list_open
from leaseforge_control.live.snapshot_cache import read_snapshot
from tests.api.support import evaluate_incidents, roll_up_as_leader, worker_report
from tests.console.browsing import words
from tests.support import eventually
from tests.support.live_queue import LiveQueue

PIDS = count(100)


@pytest.fixture
def queue(redis_url):
    with LiveQueue(redis_url, "default") as queue:
        yield queue


@pytest.fixture
def find_incidents(app, viewer):
    async def find():
        app.state.live.refresh()
        return {incident.kind: incident for incident in (await app.state.live.snapshot()).incidents}

    return find


def report(queue, name, **fields):
    worker = structs.replace(worker_report(name), pid=next(PIDS), host=name, types=("work",), **fields)
    queue.run(register_worker(worker))
    return worker


def crash(queue, name, *job_ids, is_recovered=True, **sweep_options):
    """A new worker claims these jobs and dies before it reports them."""
    worker = report(queue, name)
    for job_id in job_ids:
        if queue.state(job_id) == "retrying":
            queue.make_due(job_id)
            queue.sweep()
    assert {claim.id for claim in queue.claim(len(job_ids), run_id=name)} == set(job_ids)
    queue.run(record_crash(worker.host, worker.pid, 137, ""))
    if is_recovered:
        queue.expire(*job_ids)
        queue.sweep(**sweep_options)


def crash_kinds(incidents):
    return {kind for kind in incidents if kind in ("job_crashes", "worker_lost", "leases_lost")}


ENDINGS = {
    "waits": None,
    "cancelled": lambda job_id: cancel_job(job_id, action_id="a"),
    "deleted": delete_job,
    "erased": lambda job_id: delete_job(job_id, options=DeleteOptions(erase=True)),
}


@pytest.mark.parametrize("ending", ENDINGS)
async def test_crashing_job_explains_only_its_own_workers(operator, queue, find_incidents, ending):
    job_id = queue.add()
    for name in ("first", "second"):
        crash(queue, name, job_id)
    assert crash_kinds(await find_incidents()) == {"job_crashes"}
    if ENDINGS[ending]:
        queue.run(ENDINGS[ending](job_id))
    remaining = set() if ENDINGS[ending] else {"job_crashes"}

    assert crash_kinds(await find_incidents()) == remaining
    assert ("Cancel job…" in await operator.text("/console/workers")) == bool(remaining)

    crash(queue, "third", *queue.add_many(4))

    incidents = await find_incidents()
    assert crash_kinds(incidents) == remaining | {"worker_lost"}
    assert incidents["worker_lost"].worker == "third"


@pytest.mark.parametrize("is_recovered", [False, True])
async def test_further_crash_of_the_same_job_opens_no_second_incident(queue, find_incidents, is_recovered):
    job_id = queue.add()
    for name in ("first", "second"):
        crash(queue, name, job_id)

    crash(queue, "third", job_id, is_recovered=is_recovered)

    assert crash_kinds(await find_incidents()) == {"job_crashes"}


async def test_crash_an_hour_after_the_second_one_is_reported(queue, find_incidents):
    job_id = queue.add()
    for name in ("first", "second"):
        crash(queue, name, job_id)
    queue.raw.delete(queue.key("crashed"))

    crash(queue, "third", job_id)

    assert crash_kinds(await find_incidents()) == {"job_crashes"}


async def test_job_that_dies_of_its_first_crash_explains_its_worker(queue, find_incidents):
    crash(queue, "first", queue.add(), max_recoveries=0)

    assert crash_kinds(await find_incidents()) == {"job_crashes"}


async def test_pages_explain_a_crash_that_is_newer_than_their_signals(store, queue):
    monitor, job_id = IncidentMonitor(store, ttl_s=3600, journal_error=str, failovers=None), queue.add()
    for name in ("first", "second"):
        crash(queue, name, job_id)
    await monitor.check(await read_snapshot(store))

    crash(queue, "third", job_id)

    incidents = (await monitor.check(await read_snapshot(store))).incidents
    assert crash_kinds(incident.kind for incident in incidents) == {"job_crashes"}


async def test_dismissed_crash_opens_no_other_incident(operator, store, queue, find_incidents):
    crash(queue, "first", queue.add())
    queue.settle(queue.claim_one(), Outcome.COMPLETE)
    await roll_up_as_leader(store, queue.raw)
    assert crash_kinds(await find_incidents()) == {"worker_lost"}

    await operator.submit("/console/workers", "/console/workers/first/dismiss")

    assert crash_kinds(await find_incidents()) == set()
    queue.raw.delete("lf:{sys}:dismissed")
    assert crash_kinds(await find_incidents()) == {"leases_lost"}


@pytest.mark.parametrize(
    ("states", "cause", "advice"),
    [
        ([WorkerState.STOPPING, WorkerState.QUIET], "on quiet is quiet. Resume it.", "Resume the quiet worker quiet:"),
        ([WorkerState.STOPPING], "on stopping is stopping. Start another one.", "Start a worker with"),
        ([], "on b-later is lost. Start another one.", "Start a worker with"),
    ],
)
async def test_queue_without_a_worker_names_the_one_that_matters(viewer, queue, find_incidents, states, cause, advice):
    for name in ("a-old", "b-later"):
        crash(queue, name)
        started = queue.now_ms()
        await eventually(lambda started=started: queue.now_ms() > started + 1)
    for state in states:
        report(queue, state.value, state=state)
    queue.raw.hincrby(queue.record_key(queue.add()), "ready_at", -120_000)

    assert (await find_incidents())["no_worker"].cause == f"Its worker {cause}"
    page = await viewer.text("/console/workers")
    assert advice in page
    assert ("Start a worker" in page) == (WorkerState.QUIET not in states)


async def test_job_of_the_last_worker_shows_its_expired_lease_in_every_crash(viewer, queue):
    job_id = queue.add()
    for name in ("first", "second"):
        crash(queue, name, job_id)
    crash(queue, "third", job_id, is_recovered=False)
    assert " 3 Running" in await viewer.text("/console/workers/third")
    queue.expire(job_id)
    queue.raw.hincrby(queue.record_key(job_id), "started_at", -700_000)

    for name in ("first", "second", "third"):
        assert " 3 Lease expired" in await viewer.text(f"/console/workers/{name}")
    for path in (f"/console/jobs/{job_id}", "/console/jobs", "/console/leases"):
        page = await viewer.text(path)
        assert ("Lease expired" in page, "Stuck" in page, "Running for 1" in page) == (True, False, False)


async def test_only_a_job_with_a_lease_offers_its_stack(operator, queue):
    job_id = queue.add()
    crash(queue, "only", job_id, is_recovered=False)
    paths = f"/console/jobs/{job_id}", "/console/leases"
    before = ["Show stack" in await operator.text(path) for path in paths]

    queue.expire(job_id)

    assert before == [True, True]
    assert ["Show stack" in await operator.text(path) for path in paths] == [False, False]


@pytest.mark.parametrize("was_asked", [False, True])
async def test_cancel_ends_the_job_of_the_last_worker(operator, queue, was_asked):
    job_id = queue.add()
    crash(queue, "first", job_id, is_recovered=False)
    if was_asked:
        queue.run(cancel_job(job_id, action_id="earlier"))
    queue.expire(job_id)
    assert "Cancel…" in await operator.text(f"/console/jobs/{job_id}")

    page = await operator.submit(f"/console/jobs/{job_id}/cancel")

    assert "Job cancelled." in words(page.text)
    assert queue.state(job_id) == "cancelled"
    assert " 1 Cancelled" in await operator.text("/console/workers/first")


async def test_cancel_after_an_outage_says_that_it_is_only_requested(operator, queue):
    job_id = queue.add()
    queue.claim_one()
    queue.expire(job_id)
    queue.raw.hset(queue.key("meta"), mapping={"lease_ms": 600_000, "recover_from": queue.now_ms() + 200_000})

    page = await operator.submit(f"/console/jobs/{job_id}/cancel")

    assert ("Cancellation requested." in words(page.text), "Job cancelled." in words(page.text)) == (True, False)


async def test_each_further_crash_of_an_acknowledged_incident_alerts_once(operator, store, queue, find_incidents):
    async def acknowledge_if_alerted():
        await evaluate_incidents(store)
        [record] = [each for each in await store.run(list_open()) if each.incident.kind == "job_crashes"]
        await operator.get("/console/incidents")
        await operator.post(f"/console/incidents/{record.id}/acknowledge", {})
        return not record.acknowledged_by

    first = queue.add()
    for name in ("a", "b"):
        crash(queue, name, first)
    assert [await acknowledge_if_alerted() for _ in range(2)] == [True, False]

    crash(queue, "c", first, is_recovered=False)
    assert await acknowledge_if_alerted()
    queue.expire(first)
    queue.sweep(max_recoveries=2)
    assert (queue.state(first), await acknowledge_if_alerted()) == ("dead", False)

    second = queue.add()
    for name in ("d", "e"):
        crash(queue, name, second)
    assert await acknowledge_if_alerted()
    incident = (await find_incidents())["job_crashes"]
    assert (incident.count, incident.action.path) == (2, f"/jobs/{second}")
    assert incident.cause.endswith("1 job is unfinished, and 1 is dead. Lost contact with 5 workers.")
