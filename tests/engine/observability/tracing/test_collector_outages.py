"""A collector that is gone, deaf or slow costs spans: no job waits for it, and no process stays for it."""

import json
import os
import signal
import socket
import threading
from collections.abc import Iterator
from functools import partial

import pytest
from opentelemetry import trace

from leaseforge import Client
from leaseforge.common.config import read_settings
from leaseforge.model.states import JobState
from leaseforge.observability.tracing_sdk import Recording
from leaseforge.observability.tracing_settings import TracingSettings
from tests.engine.observability.tracing.conftest import TASKS, TRACING
from tests.support import eventually_sync, free_port
from tests.support.leaseforge_processes import start_worker
from tests.support.processes import StartProcess

pytestmark = pytest.mark.slow

JOBS = 300


def _is_done(client: Client, job_id: str) -> bool:
    return client.job(job_id).state is JobState.COMPLETED


@pytest.fixture
def deaf() -> Iterator[int]:
    """A port that takes connections and never answers."""
    with socket.create_server(("127.0.0.1", 0), backlog=64) as listening:
        yield listening.getsockname()[1]


@pytest.mark.parametrize("form", ["127.0.0.1:{}", "http://127.0.0.1:{}"])
def test_an_unresponsive_collector_delays_neither_jobs_nor_shutdown(
    form: str, deaf: int, processes: StartProcess, redis_url: str
) -> None:
    settings = {
        **TRACING,
        "OTEL_EXPORTER_OTLP_ENDPOINT": form.format(deaf),
        "OTEL_BSP_MAX_QUEUE_SIZE": "64",
        "OTEL_BSP_MAX_EXPORT_BATCH_SIZE": "32",
    }
    worker = start_worker(processes, redis_url, TASKS, env=settings)
    with Client(redis_url) as client:
        ids = [client.enqueue("follow").id for _ in range(JOBS)]
        eventually_sync(partial(_is_done, client, ids[-1]), within_s=30)
        worker.signal(signal.SIGTERM)
        assert worker.wait(within_s=20) == 0
        lines = [json.loads(line) for line in worker.output().splitlines() if line.startswith("{")]

    stopped = next(line for line in lines if line["event"] == "worker_stopped")
    assert stopped["abandoned"] == 0
    # More spans than the queue holds: that is said, and said once.
    assert sum(line["event"] == "tracing_trouble" for line in lines) == 1


@pytest.mark.parametrize("form", ["127.0.0.1:{}", "http://127.0.0.1:{}"])
def test_the_end_of_a_process_does_not_wait_until_the_collector_is_given_up(
    form: str, deaf: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(trace, "set_tracer_provider", lambda provider: None)  # the other tests have no traces
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_ENDPOINT", form.format(deaf))
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_TIMEOUT", "5")
    recording = Recording(read_settings(TracingSettings, os.environ), "test")
    recording.tracer.start_span("left").end()

    recording.end()

    ending = [thread for thread in threading.enumerate() if thread.name == "tracing-end"]
    assert len(ending) == 1, "it still tries: nobody waited for it"
    ending[0].join(30)


def test_jobs_run_while_nothing_listens_on_the_collectors_port(processes: StartProcess, redis_url: str) -> None:
    settings = {**TRACING, "OTEL_EXPORTER_OTLP_ENDPOINT": f"127.0.0.1:{free_port()}"}
    worker = start_worker(processes, redis_url, TASKS, env=settings)
    with Client(redis_url) as client:
        job_id = client.enqueue("follow").id
        eventually_sync(partial(_is_done, client, job_id), within_s=30)
    worker.wait_for_output("tracing_trouble", within_s=30)
    worker.signal(signal.SIGTERM)
    assert worker.wait(within_s=20) == 0
