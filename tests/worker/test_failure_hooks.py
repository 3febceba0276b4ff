"""`on_failure` in whole workers. tests/engine/core/transitions/settle/test_failure_hook.py has the other ends."""

from datetime import UTC, datetime, timedelta

import pytest

from leaseforge import AsyncClient, JobState, Schedule, named_job
from leaseforge.core.queries.jobs import get_job_log
from leaseforge.core.transitions.actions.jobs import requeue_call
from leaseforge.model.task_options import apply_options
from leaseforge.tasks.by_name import describe_task
from leaseforge_worker.queue_guards import parse_guards
from tests.worker.hook_tasks import calls, isolated, record, work
from tests.worker.workers import a_worker, ended, the_job, until

pytestmark = pytest.mark.slow

EXPECTED = {
    # way: the state, the reason and the kind of error that the hook gets
    "retried": ("dead", "attempts_exhausted", "OSError"),
    "permanent": ("dead", "permanent", "PermanentFailure"),
    "outside retry_on": ("dead", "permanent", "ValueError"),
    "timeout": ("dead", "attempts_exhausted", "timeout"),
    "parent": ("dead", "step_failed", "ValueError"),
    "child": ("dead", "permanent", "ValueError"),
    "approval": ("dead", "step_failed", "StepTimeout"),
    "large result": ("dead", "result_too_large", "result_too_large"),
    "bad result": ("dead", "bad_result", "bad_result"),
    "out of memory": ("dead", "attempts_exhausted", "MemoryError"),
    "killed": ("dead", "poison", "SIGKILL"),
    "expired": ("cancelled", "expired", None),
    "cancelled": ("cancelled", None, None),
    "by name, before the first worker": ("dead", "permanent", "ValueError"),
    "by name": ("cancelled", None, None),
    "scheduled": ("dead", "permanent", "ValueError"),
}


@pytest.fixture
async def client(redis_url):
    calls.clear()
    async with AsyncClient(redis_url) as client:
        yield client


@pytest.mark.linux
async def test_hook_runs_once_for_each_bad_end(store, redis_url, client):
    await client.enqueue("work", {"way": "by name, before the first worker"})
    plain = (
        "completed",
        "retried",
        "permanent",
        "outside retry_on",
        "parent",
        "approval",
        "large result",
        "bad result",
    )
    await client.enqueue_many([*map(work.job, plain), isolated.job("out of memory"), isolated.job("killed")])
    await client.enqueue(work.using(timeout=0.05).job("timeout"))
    await client.enqueue(work.using(expires=datetime.now(UTC) - timedelta(seconds=1)).job("expired"))
    running = await client.enqueue(work.job("cancelled"))
    await client.schedule("nightly", work.job(), Schedule("@yearly"))
    await client.run_schedule("nightly")

    async def is_running():
        return (await the_job(store, running.id)).state is JobState.RUNNING or None

    async def has_all_calls():
        return len(calls) >= len(EXPECTED) or None

    async with a_worker(redis_url, work, isolated, queues="default,hooks", concurrency=4):
        await until(is_running)
        await client.cancel(running)
        async with AsyncClient(redis_url) as other:  # the first client has cached that the task is unknown
            await other.cancel(await other.enqueue("work", {"way": "by name"}, delay=60))
        await until(has_all_calls, within_s=60)

    assert len(calls) == len(EXPECTED)
    assert {way: (each.state, each.reason, each.error and each.error.kind) for way, each in calls} == EXPECTED


async def test_hook_is_skipped_if_its_job_was_retried_but_not_if_it_is_gone(store, redis_url, client):
    jobs = await client.enqueue_many([work.using(queue="idle").job(way) for way in ("retried", "gone")])
    for job in jobs:
        await client.cancel(job)
    skipped, needed = [(await client.job(job)).hook_id for job in jobs]
    await store.run(requeue_call("idle", jobs[0].id, action_id="1"))  # no worker delivers its message to the hook
    await client.delete(jobs[1], erase=True)

    async with a_worker(redis_url, record, queues="hooks"):
        states = [(await ended(store, hook)).state for hook in (skipped, needed)]

    assert states == [JobState.CANCELLED, JobState.COMPLETED]
    assert [(way, failure.job_id) for way, failure in calls] == [("gone", jobs[1].id)]
    assert [line.text for line in await store.run(get_job_log("hooks", skipped))] == [
        "Skipped, because its job was retried."
    ]


async def test_job_by_name_gets_no_hook_in_a_queue_that_refuses_its_task(store, redis_url, client):
    async with a_worker(redis_url, work, queues="shop", guarded_queues=parse_guards("shop")):
        refused = await ended(store, (await client.enqueue("work", {"way": "x"}, queue="shop")).id)
        async with AsyncClient(redis_url) as other:
            waiting = await other.job(await other.enqueue("work", {"way": "x"}, queue="shop", delay=60))

    assert (refused.reason, refused.hook_queue, waiting.hook_queue) == ("wrong_queue", None, None)
    allowed = describe_task(work, ["shop"], ["shop"])
    assert apply_options(named_job("work"), allowed, "shop").on_failure == work.declared["on_failure"]
