"""What the incident of a lost worker says about its jobs."""

from collections.abc import Iterator
from unittest.mock import AsyncMock

import pytest
from msgspec import structs

from leaseforge.core.transitions.actions.jobs import cancel_job
from leaseforge.core.transitions.actions.queues import pause_queue
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.workers.model import ReportedJob, WorkerState
from leaseforge.features.workers.registration import register_worker
from leaseforge_control.incidents.store import list_open
from tests.api.support import evaluate_incidents, worker_report
from tests.support.live_queue import LiveQueue

WAITING = "Its jobs restart when another worker serves their queue."
TAKEN_OVER = "Other workers have taken over its jobs."
SERVED = "Other workers serve its queues."


@pytest.fixture
def queue(redis_url: str) -> Iterator[LiveQueue]:
    with LiveQueue(redis_url, "default") as queue:
        yield queue


def lose_worker(queue, *claims, worker_id="w1"):
    running = tuple(ReportedJob(job.id, job.queue, job.type, queue.job(job.id).lease.fence, 1) for job in claims)
    report = structs.replace(worker_report(worker_id), running=running, running_count=len(running))
    queue.run(register_worker(structs.replace(report, state=WorkerState.LOST)))


def start_second_worker(queue):
    queue.run(register_worker(worker_report("w2")))


async def list_causes(store):
    incidents = [record.incident for record in await store.run(list_open())]
    return [incident.cause for incident in incidents if incident.kind == "worker_lost"]


def idle_worker(queue):
    lose_worker(queue)


def idle_worker_beside_another(queue):
    lose_worker(queue)
    start_second_worker(queue)


def job_still_leased(queue):
    queue.add()
    job = queue.claim_one()
    lose_worker(queue, job)
    start_second_worker(queue)
    return job


def job_recovered(queue):
    job = job_still_leased(queue)
    queue.expire(job.id)
    queue.sweep()
    return job


def job_in_a_paused_queue(queue):
    job_recovered(queue)
    queue.run(pause_queue(queue.name))


def job_cancelled(queue):
    queue.run(cancel_job(job_recovered(queue).id, action_id="cancel"))


def job_running_elsewhere(queue):
    job_recovered(queue)
    return queue.claim_one(run_id="w2")


def job_completed_elsewhere(queue):
    queue.settle(job_running_elsewhere(queue), Outcome.COMPLETE)


def job_retrying_after_an_attempt_elsewhere(queue):
    queue.settle(job_running_elsewhere(queue), Outcome.FAIL, error_kind="OSError", max_attempts=3, delay_ms=60_000)


def unreported_job_in_a_queue_without_a_worker(queue):
    job_running_elsewhere(queue)
    with LiveQueue(queue.url, "other") as other:
        other.add()
        other.expire(other.claim_one().id)
    queue.run(
        register_worker(structs.replace(worker_report("w1"), state=WorkerState.LOST, queues=("default", "other")))
    )


@pytest.mark.parametrize(
    ("arrange", "cause"),
    [
        (idle_worker, WAITING),
        (idle_worker_beside_another, SERVED),
        (job_still_leased, WAITING),
        (job_recovered, WAITING),
        (job_in_a_paused_queue, WAITING),
        (unreported_job_in_a_queue_without_a_worker, WAITING),
        (job_cancelled, SERVED),
        (job_running_elsewhere, TAKEN_OVER),
        (job_completed_elsewhere, TAKEN_OVER),
        (job_retrying_after_an_attempt_elsewhere, TAKEN_OVER),
    ],
)
async def test_jobs_are_taken_over_only_when_another_worker_has_started_them(store, queue, arrange, cause):
    arrange(queue)

    await evaluate_incidents(store)

    assert await list_causes(store) == [cause]


async def test_more_lost_workers_cost_no_more_round_trips(store, queue, monkeypatch):
    async def count_round_trips():
        with monkeypatch.context() as patch:
            patch.setattr(store, "run_many", run_many := AsyncMock(wraps=store.run_many))
            await evaluate_incidents(store)
        return sum(bool(call.args[0]) for call in run_many.call_args_list)

    job_completed_elsewhere(queue)
    await evaluate_incidents(store)
    with_one = await count_round_trips()
    for number in range(3, 14):
        queue.add()
        job = queue.claim_one(run_id=f"w{number}")
        lose_worker(queue, job, worker_id=f"w{number}")
        queue.expire(job.id)
        queue.sweep()
        queue.settle(queue.claim_one(run_id="w2"), Outcome.COMPLETE)

    assert await count_round_trips() == with_one
    assert await list_causes(store) == ["Other workers have taken over their jobs."]
