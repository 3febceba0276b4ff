"""Only a worker makes a due job ready. Without one, the pages, the incident and the metric must report the job."""

import re
from collections.abc import Iterator

import pytest
from msgspec import structs

from leaseforge import named_job
from leaseforge.core.transitions.actions.queues import configure_queue, pause_queue
from leaseforge.core.transitions.enqueue.calls import enqueue_job, enqueue_jobs
from leaseforge.core.transitions.outbox.follow_ups import forward_follow_ups
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.core.transitions.steps.calls import signal_job
from leaseforge.features.batches.producer import create_batch
from leaseforge.features.workers.model import WorkerState
from leaseforge.features.workers.registration import register_worker
from leaseforge.model.steps import StepKind
from leaseforge.model.validation import new_job
from leaseforge_control.background.incident_evaluator import EVERY_S, IncidentEvaluator
from leaseforge_control.incidents.store import list_open
from tests.api.support import evaluate_incidents, report_worker, worker_report
from tests.console.browsing import words
from tests.support.live_queue import LiveQueue
from tests.support.steps import start, start_children, suspend

MINUTE_MS = 60_000
TIMED_SETS = ("scheduled", "retrying", "running")


@pytest.fixture
def queue(redis_url: str) -> Iterator[LiveQueue]:
    with LiveQueue(redis_url, "default") as queue:
        yield queue


def pass_time(queue, seconds):
    """Moves all due times and leases back."""
    for key in map(queue.key, TIMED_SETS):
        for job_id in queue.raw.zrange(key, 0, -1):
            queue.raw.zincrby(key, -seconds * 1000, job_id)


async def list_stored(store):
    """Returns the stored incidents about queues."""
    return [record.incident for record in await store.run(list_open()) if record.incident.queue]


async def find_alarms(store):
    """Returns them after two rounds of one server."""
    evaluator = IncidentEvaluator(store)
    for after_s in (0, EVERY_S):
        await evaluate_incidents(store, after_s=after_s, evaluator=evaluator)
    return await list_stored(store)


def complete_other_job(queue):
    with LiveQueue(queue.url, "other") as other:
        other.settle(other.claim_one(), Outcome.COMPLETE)
        other.run(forward_follow_ups("other"))


# Each of these leaves one job that is due now.


def delayed_job(queue):
    queue.add(delay_ms=MINUTE_MS)
    pass_time(queue, 60)


def debounced_job(queue):
    queue.run(enqueue_job(named_job("work", unique="shop:1", debounce=60)))
    pass_time(queue, 60)


def retry(queue):
    queue.settle(start(queue), Outcome.FAIL, error_kind="OSError", max_attempts=3, delay_ms=MINUTE_MS)
    pass_time(queue, 60)


def ended_wait(kind):
    def arrange(queue):
        suspend(queue, start(queue), kind, duration_ms=MINUTE_MS)
        pass_time(queue, 60)

    return pytest.param(arrange, id=f"ended_{kind}")


def signalled_workflow(queue):
    job = start(queue)
    suspend(queue, job, StepKind.SIGNAL, "paid", signal="paid")
    queue.run(signal_job(job.id, "paid", b"1"))


def parent_of_an_ended_child(queue):
    start_children(queue, start(queue), ["other"])
    queue.run(forward_follow_ups(queue.name))
    complete_other_job(queue)


def then_of_an_ended_batch(queue):
    queue.run(create_batch([new_job("member", queue="other")], new_job("then")))
    complete_other_job(queue)


def expired_lease(queue):
    start(queue)
    pass_time(queue, 60)


@pytest.mark.parametrize(
    "arrange",
    [
        delayed_job,
        debounced_job,
        retry,
        *map(ended_wait, (StepKind.SLEEP, StepKind.SIGNAL, StepKind.APPROVAL)),
        signalled_workflow,
        parent_of_an_ended_child,
        then_of_an_ended_batch,
        expired_lease,
    ],
)
async def test_due_job_without_a_worker_is_reported(viewer, store, queue, arrange):
    arrange(queue)

    assert "No worker runs this queue, and 1 job is overdue" in await viewer.text("/console/queues")
    assert await find_alarms(store) == []

    pass_time(queue, 60)

    [incident] = await find_alarms(store)
    assert (incident.key, incident.count, incident.unit) == ("no_worker:default", 1, "job overdue")


async def test_every_page_names_the_missing_worker(viewer, queue):
    job_id = queue.add(delay_ms=MINUTE_MS)
    queue.add(delay_ms=10 * MINUTE_MS)
    pass_time(queue, 90)

    assert "Jobs wait in default No worker runs this queue, and 1 job is overdue." in await viewer.text("/console/")
    assert "No worker runs default. 1 job is overdue. Start a worker" in await viewer.text("/console/workers")
    assert "No worker runs default." in await viewer.text(f"/console/jobs/{job_id}")
    delayed = await viewer.text("/console/delayed")
    assert "No worker runs default. Jobs that fall due stay here as overdue" in delayed
    assert "2 delayed jobs overdue or due in the next hour" in delayed
    assert "later" not in delayed
    assert "No worker" not in await viewer.text("/console/delayed?q=-queue:default")
    metrics = (await viewer.get("/metrics")).text.splitlines()
    for name, value in {"overdue": 1, "ready": 0, "scheduled": 2, "consumers": 0}.items():
        assert f'leaseforge_queue_{name}{{queue="default"}} {value}.0' in metrics


async def test_lists_name_the_missing_worker_before_a_job_is_due(viewer, store, queue):
    queue.add(delay_ms=10 * MINUTE_MS)

    assert "Needs attention default No worker for its 1 delayed job" in await viewer.text("/console/queues")
    assert "No worker runs default." in await viewer.text("/console/delayed")
    assert await find_alarms(store) == []


@pytest.mark.parametrize(("cost", "group"), [(100, "No incident"), (7230, "Needs attention")])
async def test_key_in_long_debt_needs_attention(viewer, store, queue, cost, group):
    await report_worker(store, "one")
    queue.run(configure_queue("default", {"key_rate": 1}))
    queue.run(enqueue_jobs([new_job("echo", key="acme", cost=cost) for _ in range(2)]))
    queue.settle(queue.claim_one(), Outcome.COMPLETE)
    assert not queue.claim(1)

    page = await viewer.text("/console/queues")

    assert f"{group} default Limits per key hold back 1 job" in page
    assert ("a key is in debt for another" in page) == (group == "Needs attention")


async def test_old_ready_jobs_open_the_incident_at_once(store, queue):
    retry(queue)
    for job_id in queue.add_many(3):
        queue.raw.hincrby(queue.record_key(job_id), "ready_at", -MINUTE_MS)
    pass_time(queue, 600)

    await evaluate_incidents(store)

    [incident] = await list_stored(store)
    assert (incident.count, incident.unit) == (4, "jobs waiting or overdue")


def deploy(queue):
    retry(queue)
    pass_time(queue, 15)


def drain_and_deploy(queue):
    retry(queue)
    queue.run(register_worker(structs.replace(worker_report("w1"), state=WorkerState.STOPPING)))
    pass_time(queue, 30 + 15)


def paused_queue(queue):
    retry(queue)
    queue.run(pause_queue(queue.name))
    pass_time(queue, 7200)


def held_jobs(queue):
    queue.add_many(3, key="acme", key_limit=1)
    [running] = queue.claim(3)
    pass_time(queue, 7200)
    queue.renew(running)


def paused_key(queue):
    queue.add(key="acme", delay_ms=MINUTE_MS)
    queue.run(pause_queue(queue.name, key="acme"))
    pass_time(queue, 7200)


def future_job(queue):
    queue.add(delay_ms=180 * MINUTE_MS)
    pass_time(queue, 7200)


@pytest.mark.parametrize("arrange", [deploy, drain_and_deploy, paused_queue, held_jobs, paused_key, future_job])
async def test_ordinary_wait_without_a_worker_raises_no_alarm(store, queue, arrange):
    arrange(queue)

    assert await find_alarms(store) == []


@pytest.mark.parametrize(("held", "paused"), [(0, 0), (6, 70), (200, 0)])
async def test_paused_key_hides_no_missing_worker(viewer, store, queue, held, paused):
    for count, delay_ms in ((held, 0), (paused, 61 * MINUTE_MS)):
        for _ in range(count):
            queue.add(key="acme", delay_ms=delay_ms)
    queue.add_many(3, key="globex", delay_ms=62 * MINUTE_MS)
    queue.run(pause_queue(queue.name, key="acme"))
    pass_time(queue, 7200)

    [incident] = [each for each in await find_alarms(store) if each.key == "no_worker:default"]

    assert (incident.count, incident.unit) == (3, "jobs overdue")
    assert "No worker runs default." in await viewer.text("/console/delayed")


async def test_outage_of_redis_raises_no_alarm_if_workers_reconnect(store, queue):
    retry(queue)
    pass_time(queue, 90)
    evaluator = IncidentEvaluator(store)

    await evaluate_incidents(store, evaluator=evaluator)
    await report_worker(store, "w1")
    await evaluate_incidents(store, after_s=EVERY_S, evaluator=evaluator)

    assert await list_stored(store) == []


@pytest.mark.parametrize("has_worker", [False, True])
async def test_job_with_an_expired_lease_is_not_counted_as_running(viewer, store, queue, has_worker):
    lost, live = queue.add_many(2)
    queue.claim(2)
    queue.expire(lost)
    if has_worker:
        await report_worker(store, "w1")

    assert "Waiting 0 Running 1 " in await viewer.text("/console/")
    assert f" 1 / {4 if has_worker else 0} " in await viewer.text("/console/queues")
    assert "Leases 1 " in await viewer.text("/console/queues")
    page = await viewer.get("/console/queues/default")
    assert ("Running now 1 " in words(page.text), live in page.text, lost in page.text) == (True, True, False)
    assert re.search(r"Running 1 [^R]+ 1 lease expired", words(page.text))
    jobs = await viewer.text("/console/jobs?q=state:running")
    assert ("Running 1 " in jobs, "including 1 with an expired lease" in jobs) == (True, True)
    assert "2 jobs, including 1 with an expired lease" in await viewer.text("/console/leases")
