"""A worker inside a program: started beside it, stopped by it, and honest about what went wrong."""

import asyncio
import contextlib
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from datetime import timedelta
from functools import partial
from typing import Any

import pytest
import structlog

from leaseforge import Client, Context, JobState, Worker, default_client, task
from leaseforge.client import default
from leaseforge.features.workers.task_info import payload_schema_call, task_defaults_call
from leaseforge.model.errors import SettingsError, StoreUnavailable, WorkerStuck
from leaseforge.model.retry_policy import RetryPolicy
from leaseforge.observability.health_server import AddressInUse
from leaseforge.store.sync_store import connect_sync
from leaseforge.tasks.errors import TaskError
from leaseforge.tasks.registry import Registry
from leaseforge_worker.background import BackgroundRunner
from leaseforge_worker.queue_order import QueueSelection, parse_queues
from leaseforge_worker.running import stopping
from leaseforge_worker.settings import WorkerSettings, program_settings
from leaseforge_worker.worker import OK, BaseWorker
from tests.support import eventually_sync, free_port

pytestmark = pytest.mark.slow


@task
async def double(ctx: Context, payload: int) -> int:
    return 2 * payload


@pytest.fixture
def client(redis_url: str) -> Iterator[Client]:
    with Client(redis_url) as made:
        yield made


def completed(client: Client, job_id: str) -> bytes | None:
    job = client.job(job_id)
    assert job.state is JobState.COMPLETED
    return job.result


@pytest.mark.parametrize("queues", ["default", "*"])
def test_a_started_worker_claims_and_leaves_in_order(client: Client, redis_url: str, queues: str) -> None:
    with Worker([double], redis_url=redis_url, queues=queues) as worker:
        assert worker.is_claiming
        eventually_sync(lambda: {"worker", "renewal"} <= {thread.name for thread in threading.enumerate()})
        job_id = client.enqueue("double", 21).id
        assert eventually_sync(lambda: completed(client, job_id)) == b"42"

    assert worker.stop() == OK
    assert not [thread.name for thread in threading.enumerate() if thread.name in ("worker", "renewal")]


def test_a_job_by_name_gets_the_queue_of_a_worker_that_has_just_started(client: Client, redis_url: str) -> None:
    @task(queue="mail")
    def welcome() -> None: ...

    with ThreadPoolExecutor(1) as pool, contextlib.ExitStack() as stack:
        starting = pool.submit(stack.enter_context, Worker([welcome], redis_url=redis_url))
        while not starting.done():
            client.enqueue("other")  # reads the catalog, which the client then reuses for a moment

        assert client.enqueue("welcome").queue == "mail"


def test_a_worker_publishes_payload_schemas_and_defaults(client: Client, redis_url: str) -> None:
    with Worker([double], redis_url=redis_url, queues="default"), connect_sync(redis_url) as store:
        assert eventually_sync(lambda: store.run(payload_schema_call("double")) or False) == b'{"type":"integer"}'
        assert eventually_sync(lambda: store.run(task_defaults_call("double")) or False) == RetryPolicy()


def test_it_starts_and_stops_in_threads_that_are_not_the_main_one(client: Client, redis_url: str) -> None:
    worker = BaseWorker(WorkerSettings(redis_url=redis_url, metrics_address=None), Registry([double]))
    starter = threading.Thread(target=worker.start)
    starter.start()
    starter.join(20)
    job_id = client.enqueue("double", 4).id
    eventually_sync(lambda: completed(client, job_id))

    statuses: list[int] = []
    stoppers = [threading.Thread(target=lambda: statuses.append(worker.stop())) for _ in range(3)]
    for thread in stoppers:
        thread.start()
    for thread in stoppers:
        thread.join(20)

    assert statuses == [OK] * 3


def test_stop_waits_until_what_runs_is_done(client: Client, redis_url: str) -> None:
    begun, release = threading.Event(), threading.Event()

    @task
    def slow(ctx: Context) -> str:
        begun.set()
        release.wait(20)
        return "done"

    worker = Worker([slow], redis_url=redis_url).start()
    job_id = client.enqueue("slow").id
    assert begun.wait(10)
    worker.ask_to_stop()
    assert client.job(job_id).state is JobState.RUNNING
    release.set()

    assert worker.stop() == OK
    assert completed(client, job_id) == b'"done"'


def test_start_raises_what_run_would_raise(redis_url: str) -> None:
    nobody = Worker([double], redis_url=f"redis://127.0.0.1:{free_port()}/0")
    with pytest.raises(StoreUnavailable):
        nobody.start()

    with Worker([double], redis_url=redis_url, metrics_address="127.0.0.1:0") as worker:
        assert worker.health_address is not None
        busy = Worker([double], redis_url=redis_url, metrics_address="{}:{}".format(*worker.health_address))
        with pytest.raises(AddressInUse):
            busy.start()


def test_an_isolated_task_that_no_child_process_can_find_is_refused_at_once(redis_url: str) -> None:
    @task(isolate=True)
    def inside(ctx: Context) -> None: ...

    with pytest.raises(
        TaskError, match="'inside' cannot run in a child process: it is a lambda or defined inside a function"
    ):
        Worker([inside], redis_url=redis_url)


class Crashing(BackgroundRunner):
    """Claims, and crashes when it is asked to stop."""

    def __init__(self) -> None:
        super().__init__()
        self.asked = threading.Event()

    @property
    def is_claiming(self) -> bool:
        return True

    def ask_to_stop(self) -> None:
        self.asked.set()

    async def _run(self) -> int:
        await asyncio.to_thread(self.asked.wait, 20)
        raise LookupError("crashed")


def test_every_call_of_stop_raises_the_error_that_ended_the_worker() -> None:
    worker = Crashing().start()

    for _ in range(2):
        with pytest.raises(LookupError, match="crashed"):
            worker.stop()
    with pytest.raises(LookupError, match="crashed"), Crashing():
        pass


def test_a_worker_runs_once(redis_url: str) -> None:
    worker = Worker([double], redis_url=redis_url)
    with worker, pytest.raises(RuntimeError, match="runs once"):
        worker.start()
    with pytest.raises(RuntimeError, match="runs once"):
        asyncio.run(worker.run())


def test_a_worker_that_never_started_has_nothing_to_wait_for(redis_url: str) -> None:
    worker = Worker([double], redis_url=redis_url)

    assert (worker.stop(), worker.stop()) == (OK, OK)


def test_a_handler_on_the_workers_loop_cannot_wait_for_its_own_end(client: Client, redis_url: str) -> None:
    @task(max_attempts=1)
    async def quits(ctx: Context) -> None:
        worker.stop()

    worker = Worker([quits], redis_url=redis_url).start()
    job_id = client.enqueue("quits").id
    eventually_sync(lambda: client.job(job_id).state is JobState.DEAD)

    assert worker.stop() == OK  # the handler has asked, although it could not wait
    error = client.job(job_id).error
    assert error is not None
    assert "use ask_to_stop()" in error.message


def test_a_coroutine_that_does_not_end_does_not_hold_up_stop(
    client: Client, redis_url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stopping, "SHORT_GRACE_S", 0.05)
    begun = threading.Event()

    @task
    async def stubborn(ctx: Context) -> None:
        begun.set()
        while True:
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.Event().wait()

    worker = Worker([stubborn], redis_url=redis_url, drain=0).start()
    job_id = client.enqueue("stubborn").id
    assert begun.wait(10)

    assert worker.stop() == OK
    assert client.job(job_id).state is JobState.READY


def test_a_program_gets_an_error_when_stuck_handlers_hold_every_slot(client: Client, redis_url: str) -> None:
    release = threading.Event()

    @task(timeout=0.05, max_attempts=1, interrupt=False)
    def hangs(ctx: Context) -> None:
        release.wait(60)

    worker = Worker([hangs], redis_url=redis_url, concurrency=1).start()
    assert not worker.wait(timeout=0)
    job_id = client.enqueue("hangs").id

    with pytest.raises(WorkerStuck, match="isolate=True"):
        worker.wait()
    with pytest.raises(WorkerStuck):
        worker.stop()
    release.set()

    assert client.job(job_id).state is JobState.DEAD


@pytest.mark.parametrize(
    ("given", "settings"),
    [
        ({"queues": "a,b"}, WorkerSettings(queues=QueueSelection(("a", "b")))),
        ({"queues": ("a", "b")}, WorkerSettings(queues=QueueSelection(("a", "b")))),
        ({"queues": {"a": 3, "b": 1}}, WorkerSettings(queues=parse_queues("a=3,b=1"))),
        ({"queues": None, "concurrency": 3}, WorkerSettings(concurrency=3)),
        (
            {"lease_s": timedelta(seconds=2.5), "metrics_address": "off"},
            WorkerSettings(lease_s=2.5, metrics_address=None),
        ),
    ],
)
def test_a_programs_settings_are_read_by_the_rules_of_the_environment(
    given: dict[str, Any], settings: WorkerSettings
) -> None:
    assert program_settings(**given) == settings


def test_every_wrong_setting_is_reported_at_once() -> None:
    with pytest.raises(SettingsError) as told:
        Worker([double], redis_url="http://x", queues=("a", "a"), concurrency=0, lease=float("nan"))

    assert [problem.field for problem in told.value.problems] == ["redis_url", "queues", "concurrency", "lease"]


def test_log_lines_are_the_programs_business(redis_url: str) -> None:
    before = structlog.get_config()

    with Worker([double], redis_url=redis_url):
        pass

    assert structlog.get_config() == before


@task(queue="second")
async def pong(ctx: Context, left: int) -> None:
    ctx.enqueue("ping", left - 1, queue="first")


@task(queue="first")
async def ping(ctx: Context, left: int) -> None:
    if left:
        ctx.enqueue(pong, left)


def test_run_until_idle_runs_follow_ups_in_all_queues_of_the_tasks(client: Client, redis_url: str) -> None:
    with Worker([ping, pong], redis_url=redis_url) as worker:
        for total in (6, 12):
            client.enqueue("ping", 5, queue="first")
            worker.run_until_idle()
            assert client.queue("first").counts[JobState.COMPLETED] == total


@pytest.mark.parametrize(
    ("skip_delays", "states"),
    [(False, [JobState.RETRYING, JobState.SCHEDULED]), (True, [JobState.DEAD, JobState.COMPLETED])],
)
def test_run_until_idle_skips_delays_on_request(
    client: Client, redis_url: str, skip_delays: bool, states: list[JobState]
) -> None:
    @task(max_attempts=3, retry_delay=600)
    async def fails(ctx: Context) -> None:
        raise ValueError

    jobs = client.enqueue_many([fails.job(), double.job(1, delay=600)])
    worker = Worker([fails, double], redis_url=redis_url)

    worker.run_until_idle(skip_delays=skip_delays)

    assert [client.job(job.id).state for job in jobs] == states
    assert worker.wait(timeout=0)


def test_run_until_idle_names_busy_queues_but_not_paused_ones(client: Client, redis_url: str) -> None:
    @task
    async def endless(ctx: Context) -> None:
        await asyncio.Event().wait()

    client.enqueue_many([endless.job(), ping.job(0)])
    client.pause("first")

    with pytest.raises(TimeoutError, match=r"in: default$"):
        Worker([endless, ping], redis_url=redis_url, drain=0).run_until_idle(timeout=0)


def test_the_url_comes_from_the_environment(client: Client, redis_url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("LEASEFORGE_REDIS_URL", redis_url)
    job = client.enqueue(double, 4)

    Worker([double]).run_until_idle()

    assert completed(client, job.id) == b"8"


@pytest.mark.parametrize("case", ["bare thread", "with context", "same redis"])
def test_a_thread_of_a_task_uses_the_workers_redis_or_says_why_not(
    client: Client, redis_url: str, monkeypatch: pytest.MonkeyPatch, recwarn: pytest.WarningsRecorder, case: str
) -> None:
    other_url = f"redis://127.0.0.1:{free_port()}"  # a client connects only at its first call
    monkeypatch.setenv("LEASEFORGE_REDIS_URL", redis_url if case == "same redis" else other_url)
    monkeypatch.setattr(default, "_clients", {})

    @task
    def fans_out() -> bool:
        find = partial(copy_context().run, default_client) if case == "with context" else default_client
        with ThreadPoolExecutor(1) as pool:
            clients = [pool.submit(find).result() for _ in range(2)]
        return clients == [default_client()] * 2

    with Worker([fans_out], redis_url=redis_url):
        default_client()  # the main thread works for the program
        assert not recwarn
        has_own_client = client.result(client.enqueue(fans_out.job()), timeout=30)

    assert has_own_client is (case == "with context")
    assert ["no job context" in str(warning.message) for warning in recwarn] == [True] * (case == "bare thread")
