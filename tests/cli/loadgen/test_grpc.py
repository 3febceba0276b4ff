import importlib
import sys
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import grpc
import pytest

from leaseforge.common.packages import install_command
from leaseforge.core.queries.jobs import get_job
from leaseforge.core.queries.queues import get_queue
from leaseforge.model.states import JobState
from leaseforge.store.sync_store import SyncStore
from leaseforge_api.grpc.queue_pb2 import EnqueueTaskRequest, EnqueueTaskResponse
from leaseforge_api.grpc.queue_pb2_grpc import QueueServiceServicer, add_QueueServiceServicer_to_server
from leaseforge_cli.api_client.saved_login import Login, save_login
from leaseforge_cli.exit_codes import ExitCode
from leaseforge_cli.loadgen import command
from leaseforge_cli.loadgen.grpc_sender import gateway_token
from tests.cli.conftest import Api, Run
from tests.support import Process, eventually_sync, free_port
from tests.support.leaseforge_processes import start_gateway, start_worker


class UnreliableGateway(QueueServiceServicer):
    """Answers every other request with UNAVAILABLE, after it has recorded it."""

    def __init__(self) -> None:
        self.requests: list[EnqueueTaskRequest] = []

    def EnqueueTask(self, request: EnqueueTaskRequest, context: grpc.ServicerContext) -> EnqueueTaskResponse:
        if not request.task_type:
            context.abort(grpc.StatusCode.INVALID_ARGUMENT, "task_type: must not be empty")
        self.requests.append(request)
        if len(self.requests) % 2:
            context.abort(grpc.StatusCode.UNAVAILABLE, "Redis does not respond")
        return EnqueueTaskResponse(task_id=request.idempotency_key, status="QUEUED")


@contextmanager
def serving(servicer: QueueServiceServicer) -> Iterator[str]:
    """Serves gRPC in this process. Yields the URL."""
    server = grpc.server(ThreadPoolExecutor(4))
    add_QueueServiceServicer_to_server(servicer, server)
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    yield f"http://127.0.0.1:{port}"
    server.stop(None).wait()


@pytest.mark.slow
def test_the_gateways_counts_agree_with_the_generators_to_the_job(
    run: Run, api: Api, api_store: SyncStore, processes: Callable[..., Process]
) -> None:
    gateway = start_gateway(processes, api.redis_url).address
    start_worker(processes, api.redis_url, "--demo", "--queues", "cli.grpc")
    flags = "-rate 60 -concurrency 4 -duration 2s -echo 60 -sleep 20 -fail 12 -delay 8 -sleep-max-ms 50"

    ended = run("loadgen", "--grpc", f"http://{gateway}", *flags.split(), "-queue", "cli.grpc", "--json")

    # Whether the rate is reached depends on the machine.
    assert ended.code in (ExitCode.OK, ExitCode.RATE_NOT_REACHED), ended.err
    summary = ended.json()
    by_kind = Counter(summary["enqueued_by_kind"])
    at_once = by_kind["echo"] + by_kind["sleep"]
    assert summary["requests"] == summary["enqueued"] == by_kind.total() == 120
    assert api_store.run(get_queue("cli.grpc")).totals["enqueued"] == 120

    def has_run_all() -> bool:
        counts = api_store.run(get_queue("cli.grpc")).counts
        assert sum(counts.values()) == 120
        return counts[JobState.COMPLETED] >= at_once

    eventually_sync(has_run_all, within_s=60)
    job = api_store.run(get_job(summary["ids"][0]))
    assert (job.queue, job.tags, job.options.max_attempts) == ("cli.grpc", ("loadgen",), 10)


def test_a_retry_repeats_the_idempotency_key(run: Run) -> None:
    gateway = UnreliableGateway()
    with serving(gateway) as url:
        flags = "-rate 50 -duration 0.1 -concurrency 1 --json"
        summary = run("loadgen", "--grpc", url, *flags.split()).json()

    assert (summary["enqueued"], summary["retries"], summary["errors"]) == (5, 5, {})
    first, repeated = gateway.requests[::2], gateway.requests[1::2]
    assert first == repeated
    assert len({request.idempotency_key for request in first}) == 5


def test_a_missing_token_is_reported_before_anything_is_sent(
    run: Run, api_process: Api, api_store: SyncStore, processes: Callable[..., Process]
) -> None:
    gateway = start_gateway(processes, api_process.redis_url).address

    ended = run("loadgen", "--grpc", f"http://{gateway}", "-duration", "0.1")

    assert ended.code == ExitCode.NOT_LOGGED_IN
    assert "sign in with leaseforge login, or set LEASEFORGE_TOKEN (UNAUTHENTICATED)" in ended.err


def test_an_unavailable_gateway_is_reported(run: Run) -> None:
    url = f"http://127.0.0.1:{free_port()}"

    ended = run("loadgen", "--grpc", url, "-duration", "0.1", "-tries", "1")

    assert ended.code == ExitCode.API_UNAVAILABLE
    assert ended.err.startswith(f"leaseforge: gateway {url}: ")


def test_a_missing_package_is_reported_with_the_command_that_installs_it(
    run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delitem(sys.modules, "leaseforge_cli.loadgen.grpc_sender")
    monkeypatch.setitem(sys.modules, "grpc", None)
    importlib.reload(command)  # earlier tests have run its lazy imports

    ended = run("loadgen", "--grpc")

    assert ended.code == ExitCode.MISSING_EXTRA
    assert ended.err == f"leaseforge: this command requires the 'grpc' extra: {install_command('grpc')}\n"


@pytest.mark.parametrize(
    ("gateway", "token"),
    [
        ("https://jobs.example.com:50051", "lf_saved"),
        ("http://jobs.example.com:50051", None),
        ("https://example.com", None),
    ],
)
def test_a_saved_token_is_sent_only_to_the_host_of_its_server(
    config_home: Path, gateway: str, token: str | None
) -> None:
    save_login(Login("https://jobs.example.com", "lf_saved", "ada"))

    assert gateway_token(gateway) == token
