"""A collector, and real server and worker processes that send it their spans."""

import secrets
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

import pytest

from tests.cluster.topologies import running_databases
from tests.engine.observability.tracing.collector import Collector, Seen, a_collector
from tests.support import Process, eventually_sync
from tests.support.fork_server import ForkServer
from tests.support.leaseforge_processes import start_api_server, start_worker
from tests.support.processes import ProcessGroup, StartProcess

SECRET = "hunter2-do-not-tell"
TASKS = "tests.engine.observability.tracing.tasks"
TRACING = {"OTEL_TRACING_ENABLED": "true", "OTEL_BSP_SCHEDULE_DELAY": "100"}


@pytest.fixture(scope="session")
def collector() -> Iterator[Collector]:
    with a_collector() as made:
        yield made


@dataclass(frozen=True)
class Caller:
    """Somebody whose trace the jobs go on in: a context of its own for each."""

    traceparent: str

    @property
    def trace_id(self) -> str:
        return self.traceparent[3:35]

    @property
    def span_id(self) -> str:
        return self.traceparent[36:52]


def a_caller(*, sampled: bool = True) -> Caller:
    return Caller(f"00-{secrets.token_hex(16)}-{secrets.token_hex(8)}-{int(sampled):02x}")


class Installation:
    """A server process and what it takes to start workers: over gRPC the server sends its spans, workers over HTTP."""

    def __init__(self, redis_url: str, collector: Collector, start: StartProcess) -> None:
        self.redis_url = redis_url
        self.collector = collector
        self._start = start
        server = start_api_server(
            start,
            redis_url,
            env={
                **TRACING,
                "OTEL_EXPORTER_OTLP_ENDPOINT": collector.grpc_endpoint,
                "OTEL_EXPORTER_OTLP_HEADERS": "x-tenant=ours",
            },
        )
        self.server = server.process
        self.http = server.client(server.login())

    def worker(self, **env: str) -> Process:
        return start_worker(
            self._start,
            self.redis_url,
            TASKS,
            "--queues=*",
            "--lease=2",
            "--metrics-addr=off",
            LOG_LEVEL="debug",
            env={**TRACING, "OTEL_EXPORTER_OTLP_ENDPOINT": self.collector.http_endpoint, **env},
        )

    def enqueue(self, caller: Caller | None, type: str, payload: Any = None, **fields: Any) -> dict[str, Any]:
        headers = {"traceparent": caller.traceparent, "tracestate": "vendor=1"} if caller else {}
        answer = self.http.post("/api/jobs", json={"type": type, "payload": payload, **fields}, headers=headers)
        assert answer.status_code == 201, answer.text
        job: dict[str, Any] = answer.json()
        return job

    def job(self, job_id: str) -> dict[str, Any]:
        job: dict[str, Any] = self.http.get(f"/api/jobs/{job_id}").json()
        return job

    def await_state(self, job_id: str, state: str) -> None:
        eventually_sync(lambda: self.job(job_id).get("status") == state, within_s=40)


@pytest.fixture(scope="session")
def installation(
    collector: Collector, fork_server: ForkServer, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Installation]:
    """It has a separate Redis: it runs until the session ends, and later tests count commands and connections."""
    folder = tmp_path_factory.mktemp("tracing")
    with running_databases(folder / "redis") as databases, ProcessGroup(folder, fork_server) as start:
        made = Installation(databases.clean_database(), collector, start)
        yield made
        made.http.close()


@pytest.fixture(scope="module")
def worker(installation: Installation) -> Iterator[Process]:
    """One worker for all tests of a file."""
    with installation.worker() as running:
        yield running


@pytest.fixture
def workers(installation: Installation) -> Iterator[Callable[..., Process]]:
    """Starts workers that end with the test."""
    started: list[Process] = []

    def start(**env: str) -> Process:
        started.append(installation.worker(**env))
        return started[-1]

    yield start
    for process in started:
        process.end()


def check_connected(spans: list[Seen], root: str, *, but: tuple[str, ...] = ()) -> None:
    """One tree: each span's parent is the caller's or another of the trace. `but`: parents that died unsent."""
    known = {span.span_id for span in spans} | {root, *but}
    loose = [(span.name, span.parent_id) for span in spans if span.parent_id not in known]
    assert not loose, loose


def one(spans: list[Seen], name: str) -> Seen:
    found = [span for span in spans if span.name == name]
    assert len(found) == 1, [span.name for span in spans]
    return found[0]


def chain(spans: list[Seen], last: Seen) -> list[str]:
    """The names from the caller's child down to this span."""
    by_id = {span.span_id: span for span in spans}
    names = [last.name]
    while (parent := by_id.get(last.parent_id)) is not None:
        names.insert(0, parent.name)
        last = parent
    return names
