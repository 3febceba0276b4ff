"""Large maps and values on a real worker."""

import asyncio
import uuid

import pytest

from leaseforge import Client, PermanentFailure, Steps, Worker, task
from leaseforge.core.transitions.outbox.follow_ups import forward_follow_ups
from leaseforge_worker.loops.follow_up_forwarder import FollowUpForwarder
from tests.support.waiting import eventually
from tests.worker.workers import a_worker

pytestmark = pytest.mark.slow


@task(queue="parts")
def double(number: int) -> int:
    return 2 * number


@task
def report(count: int) -> str:
    steps = Steps()
    text = steps.run("load", lambda: "x" * 2_000_000)
    doubled = steps.map("double", {f"n{number}": double.job(number) for number in range(count)})
    assert doubled == {f"n{number}": 2 * number for number in range(count)}
    return text * 2 + steps.wait_for("appendix", str)


@task(isolate=True)
def isolated_report(count: int) -> str:
    return report(count)


@pytest.mark.parametrize(
    ("parent", "count"), [(report, 250), (isolated_report, 250), pytest.param(report, 10_000, marks=pytest.mark.soak)]
)
def test_large_document_gets_through_a_large_map(redis_url, parent, count):
    with Client(redis_url) as client:
        job = client.enqueue(parent.job(count))
        client.signal(job, "appendix", "y" * 4_000_000)

        Worker([parent, double], redis_url=redis_url).run_until_idle(timeout=300)

        assert client.result(job, timeout=0) == "x" * 4_000_000 + "y" * 4_000_000
        assert client.queue("parts").counts["completed"] == count


def test_retry_of_a_large_map_repeats_only_the_failed_child(redis_url):
    runs = []

    @task
    def send(number: int) -> int:
        runs.append(number)
        if runs.count(number) == 1 and number == 205:
            raise PermanentFailure("down")
        return number

    @task
    def parent() -> int:
        return sum(Steps().map("send", map(send.job, range(210))))

    with Client(redis_url) as client, Worker([parent, send], redis_url=redis_url) as worker:
        job = client.enqueue(parent.job())
        worker.run_until_idle()
        client.retry(job)
        worker.run_until_idle()

        assert (client.result(job, timeout=0), sorted(runs)) == (sum(range(210)), sorted([*range(210), 205]))


@pytest.mark.parametrize("has_same_jobs", [True, False])
def test_requeued_large_map_waits_until_its_cancellations_have_arrived(redis_url, monkeypatch, has_same_jobs):
    async def stall(*_: object) -> None: ...

    @task(queue="parts")
    def send(note: str) -> None: ...

    @task
    def parent() -> int:
        return len(Steps().map("send", {n: send.job("" if has_same_jobs else str(uuid.uuid4())) for n in range(201)}))

    async def run_attempt() -> None:
        async with a_worker(redis_url, parent):
            await eventually(lambda: client.job(job).state in ("retrying", "scheduled"))

    with Client(redis_url) as client:
        job = client.enqueue(parent.job())
        Worker([parent], redis_url=redis_url).run_until_idle()
        client.cancel(job)
        client.requeue(job)
        with monkeypatch.context() as patch:
            patch.setattr(FollowUpForwarder, "_forward", stall)
            asyncio.run(run_attempt())

        assert [attempt.error.message for attempt in client.job(job).history] == [
            "a child job is still being cancelled"
        ]
        while client.run(forward_follow_ups("default", limit=200)).left:
            pass
        Worker([parent, send], redis_url=redis_url).run_until_idle(skip_delays=True)
        assert client.result(job, timeout=0) == 201


def test_step_with_too_large_a_result_does_not_run_again_in_a_retry(redis_url):
    runs = []

    @task
    def parent() -> None:
        Steps().run("download", lambda: runs.append(1) or "x" * 2**23)

    with Client(redis_url) as client, Worker([parent], redis_url=redis_url) as worker:
        job = client.enqueue(parent.job())
        worker.run_until_idle()
        client.retry(job)
        worker.run_until_idle()

        assert (client.job(job).reason, runs) == ("bad_step", [1])
        assert "from_step" in client.job(job).error.message


@pytest.mark.parametrize("is_in_step", [False, True])
def test_argument_over_the_limit_makes_the_parent_dead_at_once(redis_url, is_in_step):
    runs = []

    @task
    def count(text: str) -> int:
        return len(text)

    def transcribe() -> str:
        runs.append(1)
        return "x" * 2**20

    @task
    def parent() -> None:
        if is_in_step:
            Steps().run("transcribe", lambda: count.enqueue(transcribe()))
        else:
            Steps().call("count", count.job(transcribe()))

    with Client(redis_url) as client, Worker([parent], redis_url=redis_url) as worker:
        job = client.enqueue(parent.job())
        worker.run_until_idle(skip_delays=True)

        assert (client.job(job).state, client.job(job).error.kind, runs) == ("dead", "PayloadTooLarge", [1])
