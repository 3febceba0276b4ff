"""A server without memory takes no new jobs, and everything else goes on."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from leaseforge.client import Client
from leaseforge.core.queries.jobs import get_job, list_jobs
from leaseforge.core.queries.queues import get_queue, list_queues
from leaseforge.core.transitions.actions.jobs import delete_job, retry_job
from leaseforge.core.transitions.actions.queues import pause_queue, purge_queue, resume_queue
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.core.transitions.outbox.follow_ups import ForwardResult, forward_follow_ups
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.core.transitions.steps.calls import decide_step, signal_job
from leaseforge.features.statistics.history import get_throughput
from leaseforge.features.workers.queries import list_workers
from leaseforge.features.workers.registration import deregister_worker, register_worker
from leaseforge.model.errors import StoreFull
from leaseforge.model.states import JobState, ResultCode
from leaseforge.model.steps import StepKind
from leaseforge.model.validation import new_job
from leaseforge.store.scripts import SCRIPTS
from tests.support import OwnServer, start_server
from tests.support.live_queue import LiveQueue
from tests.support.sample_calls import MAY_REFUSE_ON_A_FULL_SERVER, PARTS, REPORT, sample_calls
from tests.support.steps import save, start, start_children, suspend

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def full_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[OwnServer]:
    own = start_server(tmp_path_factory.mktemp("full"))
    yield own
    own.embedded.stop()


@pytest.fixture
def live_queue(full_server: OwnServer) -> Iterator[LiveQueue]:
    with LiveQueue(full_server.clean_database()) as queue:
        yield queue
        queue.audit()


@contextmanager
def without_memory(live_queue: LiveQueue) -> Iterator[None]:
    """The server has more in memory than it may have, and evicts nothing."""
    live_queue.raw.config_set("maxmemory", 1)
    try:
        yield
    finally:
        live_queue.raw.config_set("maxmemory", 0)


def test_new_jobs_are_refused_and_nothing_of_them_is_left(live_queue: LiveQueue) -> None:
    live_queue.add()
    job = new_job("work", queue=live_queue.name, idempotency_key="k")

    with without_memory(live_queue), live_queue.unchanged(), pytest.raises(StoreFull):
        live_queue.run(enqueue_job(job))

    assert live_queue.run(enqueue_job(job)).answer is ResultCode.CREATED


def test_a_client_does_not_retry_when_memory_is_full(live_queue: LiveQueue) -> None:
    with Client(live_queue.url, timeout=3600.0) as client, without_memory(live_queue), pytest.raises(StoreFull):
        client.enqueue("work", queue=live_queue.name)


def test_workers_claim_renew_and_settle(live_queue: LiveQueue) -> None:
    ids = live_queue.add_many(5)

    with without_memory(live_queue):
        claimed = live_queue.claim(5, run_id="w1")
        assert [job.id for job in claimed] == ids
        assert live_queue.renew(*claimed) == (ResultCode.OK,) * 5
        live_queue.settle(claimed[0], Outcome.COMPLETE, result=b"out")
        live_queue.settle(claimed[1], Outcome.FAIL, error_kind="Broken", error_message="x" * 500, delay_ms=60_000)
        live_queue.settle(claimed[2], Outcome.RELEASE)
        live_queue.settle(claimed[3], Outcome.CANCELLED)
    live_queue.expire(ids[4])
    live_queue.make_due(ids[1])
    with without_memory(live_queue):
        ticked = live_queue.sweep()

    assert (ticked.recovered, ticked.promoted) == (1, 1)
    assert [live_queue.state(job_id) for job_id in ids] == ["completed", "ready", "ready", "cancelled", "ready"]
    assert live_queue.job(ids[0]).result == b"out"


def test_children_leave_the_outbox(live_queue: LiveQueue) -> None:
    children = start_children(live_queue, start(live_queue), ["there"] * 2)

    with without_memory(live_queue):
        assert live_queue.run(forward_follow_ups(live_queue.name)) == ForwardResult(2, 0, 0)

    assert [live_queue.state(child) for child in children] == ["ready"] * 2


def test_operators_pause_replay_delete_and_purge(live_queue: LiveQueue) -> None:
    dead, doomed = live_queue.add(), live_queue.add()
    live_queue.kill(dead)
    live_queue.kill(doomed)
    live_queue.add_many(3)

    with without_memory(live_queue):
        assert live_queue.run(pause_queue(live_queue.name)) is ResultCode.OK
        assert live_queue.run(resume_queue(live_queue.name)) is ResultCode.OK
        assert live_queue.run(retry_job(dead, action_id="op")) is ResultCode.OK
        assert live_queue.run(delete_job(doomed)) is ResultCode.OK
        info = live_queue.run(get_queue(live_queue.name))
        assert live_queue.run(purge_queue(live_queue.name, sequence=info.sequence, as_of_ms=info.as_of_ms)).removed == 4

    assert live_queue.ready() == []


def test_a_full_redis_refuses_signals_but_takes_steps_and_decisions(live_queue: LiveQueue) -> None:
    job = start(live_queue)

    with without_memory(live_queue):
        assert save(live_queue, job, "charge") is suspend(live_queue, job, StepKind.APPROVAL) is ResultCode.OK
        assert live_queue.run(decide_step(job.id, "wait", approved=True)) is ResultCode.OK
        with pytest.raises(StoreFull):
            live_queue.run(signal_job(job.id, "paid", b"1"))


def test_workers_register_and_everything_can_be_looked_at(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()

    with without_memory(live_queue):
        live_queue.store.check()
        assert live_queue.run(register_worker(REPORT)).consumers[live_queue.name] == 1
        assert live_queue.run(list_workers()).total == 1
        assert live_queue.run(get_job(job_id)).state is JobState.READY
        assert live_queue.run(list_jobs(live_queue.name, JobState.READY)).total == 1
        assert [info.name for info in live_queue.run(list_queues())] == [live_queue.name]
        assert live_queue.run(get_throughput()).points
        assert live_queue.run(deregister_worker("w1", REPORT.queues))


@pytest.mark.parametrize("name", sorted(set(SCRIPTS.names()) - PARTS - MAY_REFUSE_ON_A_FULL_SERVER))
def test_every_script_that_stores_no_new_jobs_runs_without_memory_though_the_server_never_saw_it(
    live_queue: LiveQueue, name: str
) -> None:
    live_queue.add()
    live_queue.raw.script_flush()

    with without_memory(live_queue):
        live_queue.run(sample_calls()[name])
