"""With real workers: when an incident blames a worker, and when failures are only a warning."""

import pytest

from leaseforge import Retry, Steps, current_context, task
from leaseforge.celery import Celery
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.workers.model import Command, WorkerState
from leaseforge.features.workers.registration import command_worker
from leaseforge_control.alerts.model import AlertFilter
from leaseforge_control.incidents import evidence
from leaseforge_control.incidents.monitor import IncidentMonitor
from leaseforge_control.live.snapshot_cache import read_snapshot
from tests.control.incidents.attempts import start_retries
from tests.support import eventually
from tests.support.live_queue import LiveQueue
from tests.support.memory import fail
from tests.support.secure_redis import secure_url
from tests.worker.workers import a_worker, counts, enqueue, many

ON_CALL = AlertFilter(critical_only=True)
celery = Celery("shop")


@pytest.fixture
def worker_url(redis_url):
    return secure_url(redis_url, "worker")


async def wait_until_idle(store):
    async def is_idle():
        return not {"ready", "running"} & set(await counts(store))

    await eventually(is_idle)


async def run(store, jobs):
    await enqueue(store, *jobs)
    await wait_until_idle(store)


async def retry(store):
    await start_retries(store, "default")
    await wait_until_idle(store)


async def find_incident(store):
    """The incident of the failing type, once the workers have reported all attempts."""

    async def have_reported():
        snapshot = await read_snapshot(store)
        totals, workers = snapshot.queues[0].totals, snapshot.workers
        reported = sum(each.attempts.completed + each.attempts.failed for each in workers)
        is_complete = reported == totals.get("completed", 0) + totals["failed"]
        return is_complete and all(each.state is WorkerState.RUNNING for each in workers)

    await eventually(have_reported)
    monitor = IncidentMonitor(store, ttl_s=0, journal_error=str, failovers=None)
    snapshot = await monitor.check(await read_snapshot(store))
    return next((each for each in snapshot.incidents if each.kind == "type_failing"), None)


@task(name="import_row", retry_delay=3600)
async def import_row(is_valid: bool = True) -> None:
    if not is_valid:
        raise ValueError("invalid row")


@task(name="import_row", retry_delay=3600)
async def import_row_on_full_disk(is_valid: bool = True) -> None:
    raise OSError("No space left on device")


async def choose(store, *workers, only=None):
    """Quiets all other workers, so that the test decides which one claims."""
    wanted = {each.run_id: only in (None, each) for each in workers}

    async def is_done():
        found = {each.id: each.state is WorkerState.RUNNING for each in (await read_snapshot(store)).workers}
        for worker_id in found:
            if found[worker_id] != wanted[worker_id]:
                await store.run(command_worker(worker_id, Command.RESUME if wanted[worker_id] else Command.QUIET))
        return found == wanted

    await eventually(is_done)


@pytest.mark.slow
@pytest.mark.parametrize("max_attempts", [1, 5])
async def test_a_worker_that_claims_a_burst_of_bad_data_is_not_blamed(store, worker_url, max_attempts):
    async with a_worker(worker_url, import_row) as unlucky, a_worker(worker_url, import_row) as other:
        for worker in (other, unlucky, other):
            await choose(store, unlucky, other, only=worker)
            await run(store, many("import_row", 25, {"is_valid": worker is other}, max_attempts=max_attempts))
        await choose(store, unlucky, other)

        incident = await find_incident(store)

    assert (incident and incident.title) == ("import_row failed" if max_attempts == 1 else None)


@pytest.mark.slow
async def test_a_worker_whose_jobs_complete_elsewhere_is_blamed_once_nothing_else_explains_it(store, worker_url):
    async with a_worker(worker_url, import_row_on_full_disk) as bad:
        await run(store, many("import_row", 25, {}))
        async with a_worker(worker_url, import_row) as good:

            async def find_blamed_after(worker, work):
                await choose(store, bad, good, only=worker)
                await work
                await choose(store, bad, good)
                incident = await find_incident(store)
                return incident.worker if incident else ""

            may_be_an_outage = await find_blamed_after(good, retry(store))
            may_always_fail_once = await find_blamed_after(bad, run(store, many("import_row", 1, {})))
            blamed = await find_blamed_after(bad, retry(store))

    assert (may_be_an_outage, may_always_fail_once, blamed) == ("", "", bad.run_id)


@pytest.mark.parametrize(("has_dropped_details", "rescued"), [(False, 1), (True, 0)])
def test_a_job_that_lost_attempts_is_no_evidence_against_a_worker(redis_url, has_dropped_details, rescued):
    with LiveQueue(redis_url) as queue:
        [job_id] = fail(queue, 1, times=1, dies=False, delay_ms=0)
        queue.settle(queue.claim_one(run_id="w2"), Outcome.COMPLETE)
        if has_dropped_details:
            queue.raw.hset(queue.record_key(job_id), "details_dropped", 1)

        assert len(queue.run(evidence._find_rescued(["w1"], [queue.job(job_id)]))) == rescued


@pytest.mark.slow
@pytest.mark.parametrize("max_attempts", [1, 5])
async def test_a_worker_that_keeps_failing_while_another_completes_is_blamed(store, worker_url, max_attempts):
    async def both_have_run_jobs():
        await run(store, many("import_row", 2, {}, max_attempts=max_attempts))
        found = await counts(store)
        return len(found) == 2 and min(found.values()) >= 40

    async with a_worker(worker_url, import_row_on_full_disk) as bad, a_worker(worker_url, import_row) as good:
        await choose(store, bad, good)
        await eventually(both_have_run_jobs, within_s=30, every_s=0.01)

        incident = await find_incident(store)

    assert (incident.worker, incident.remedy, incident.is_critical) == (bad.run_id, "quiet", True)


def fail_first(failures):
    if current_context().attempt <= failures:
        raise ConnectionError("not ready")


@task(name="raises", retry_delay=3600)
async def raises(failures: int) -> None:
    fail_first(failures)


@task(name="retry_in_except")
async def retry_in_except(failures: int) -> None:
    try:
        fail_first(failures)
    except ConnectionError:
        raise Retry("poll again", after=3600)  # noqa: B904 (users write it so)


@celery.task(name="autoretry", autoretry_for=(ConnectionError,), default_retry_delay=3600)
def autoretry(failures):
    fail_first(failures)


@task(name="workflow", retry_delay=3600)
def workflow(failures: int) -> None:
    Steps().run("poll", fail_first, failures)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "failures"), [("raises", 1), ("retry_in_except", 2), ("autoretry", 2), ("workflow", 1)]
)
async def test_failures_are_a_warning_while_their_jobs_then_complete(store, worker_url, name, failures):
    async with a_worker(worker_url, celery, raises, retry_in_except, workflow):
        await run(store, many(name, 25, {"failures": failures}))
        for _ in range(failures):
            await retry(store)
        await run(store, many(name, 15, {"failures": failures}))

        incident = await find_incident(store)

    assert incident.cause.endswith("Jobs that failed complete at a later attempt.")
    assert (ON_CALL.matches(incident, incident.since), incident.remedy) == (False, "")


@pytest.mark.slow
@pytest.mark.parametrize("failures_of_others", [0, 1])
async def test_a_partial_outage_is_critical(store, worker_url, failures_of_others):
    async with a_worker(worker_url, raises):
        await run(store, many("raises", 30, {"failures": 9}) + many("raises", 10, {"failures": failures_of_others}))
        if failures_of_others:
            await retry(store)

        incident = await find_incident(store)

    assert ON_CALL.matches(incident, incident.since)
