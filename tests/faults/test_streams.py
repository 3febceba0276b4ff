"""Readers follow a job through all that can happen to it, and end up with its result."""

import json
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import httpx
import pytest

from leaseforge import Client, StreamEvent
from tests.support import eventually_sync
from tests.support.leaseforge_processes import start_api_server, start_worker
from tests.support.streams import assemble, outline


@pytest.mark.soak
def test_readers_outlast_a_kill_a_retry_a_frozen_worker_and_restarts(processes, faulty_server, tmp_path):
    redis = faulty_server()
    servers = [start_api_server(processes, redis.url)]
    headers = servers[0].login()
    with servers[0].client(headers) as http:
        job = {"type": "story", "payload": {"folder": str(tmp_path)}}
        job_id = http.post("/api/jobs", json=job).raise_for_status().json()["id"]
    in_python, over_http = [], []

    def read_in_python():
        for event in client.stream(job_id, timeout=30):
            in_python.append(event)

    def read_response():
        resume, fields = {"Last-Event-ID": over_http[-1].id} if over_http else {}, {}
        with (
            suppress(httpx.TransportError),
            servers[-1].client(headers | resume) as http,
            http.stream("GET", f"/api/jobs/{job_id}/stream") as response,
        ):
            for line in response.iter_lines():
                name, _, fields[name] = line.partition(": ")
                if name == "data" and fields["event"] != "trouble":
                    over_http.append(StreamEvent(fields["id"], fields["event"], **json.loads(fields["data"])))
        return over_http and over_http[-1].kind == "end"

    def worker():
        return start_worker(processes, redis.url, "tests.faults.stream_tasks", LEASE_SECONDS="1", RETRY_DELAY="0.1")

    def wait_for(step, process):
        for events in (in_python, over_http):
            eventually_sync(lambda: events and (events[-1].part, events[-1].value) == (step, f"{process.pid} "))  # noqa: B023

    with Client(redis.url) as client, ThreadPoolExecutor() as threads:
        readers = threads.submit(read_in_python), threads.submit(eventually_sync, read_response, within_s=90)
        killed = worker()
        wait_for("kill", killed)
        killed.signal(signal.SIGKILL)
        frozen = worker()
        wait_for("kill", frozen)
        (tmp_path / "kill").touch()
        (tmp_path / "failure").touch()

        wait_for("freeze", frozen)
        frozen.signal(signal.SIGSTOP)
        last = worker()
        wait_for("freeze", last)
        frozen.signal(signal.SIGCONT)
        frozen.wait_for_output("job_fenced")
        frozen.end()
        (tmp_path / "freeze").touch()

        wait_for("server", last)
        servers[0].process.end()
        servers.append(start_api_server(processes, redis.url))
        (tmp_path / "server").touch()
        wait_for("restart", last)
        redis.kill()
        redis.start()
        (tmp_path / "restart").touch()

        for reader in readers:
            reader.result()
        result = client.result(job_id)

    assert assemble(in_python) == result
    assert over_http == in_python
    assert "gap" not in outline(in_python)
    assert result.count("done\n") == 5
