"""The processes of the trial: a server with the journal, ten workers and a producer. Redis is 5 ms away from them."""

import os
import signal
import sys
import uuid
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from urllib.parse import urlsplit

from tests.support.leaseforge_processes import LEASEFORGE, ROOT, await_worker, start_api_server, start_worker
from tests.support.processes import Process, StartProcess
from tests.support.proxy import Proxy
from tests.support.secure_redis import secure_url

FOLDER = ROOT / "build" / "bad-day"
WORKER_QUEUES = ("urgent,billing,reports", "urgent=3,billing=2,reports=1") * 5
"""More than eight, so that the workers share their sweeps."""
SLOTS = 4
ROUND_TRIP_S = 0.005
PIPED_WORKER = 2
"""The worker whose log goes through a pipe."""


@contextmanager
def distant_urls(redis_url: str) -> Iterator[dict[str, str]]:
    """Yields the URL of each role, through a proxy that adds the round trip."""
    urls = {role: secure_url(redis_url, role) for role in ("server", "worker", "producer")}
    port = urlsplit(urls["server"]).port
    with Proxy(port) as proxy:
        proxy.latency_s = ROUND_TRIP_S / 2
        yield {role: url.replace(f":{port}/", f":{proxy.port}/") for role, url in urls.items()}


class Installation:
    """`env` is the environment of all new processes. Its PYTHONPATH selects their release."""

    log_reader: Process

    def __init__(self, start: StartProcess, urls: Mapping[str, str], dsn: str, env: Mapping[str, str]) -> None:
        self._start, self._urls, self._dsn, self._env = start, urls, dsn, dict(env)
        self.server = start_api_server(start, urls["server"], env=env, PG_DSN=dsn)
        self.producer = self.start_producer()
        self.workers = [self._start_worker(number) for number in range(len(WORKER_QUEUES))]

    def deploy(self, python_path: str) -> None:
        """Replaces one process after the other with the release on this path."""
        self._env["PYTHONPATH"] = python_path
        for number, old in enumerate(self.workers):
            self.workers[number] = self._start_worker(number)
            stop(old)
        old_server = self.server
        self.server = start_api_server(self._start, self._urls["server"], env=self._env, PG_DSN=self._dsn)
        stop(old_server.process)
        stop(self.producer)  # first, because two producers would have no common order
        self.producer = self.start_producer()

    def restart_worker(self, number: int) -> None:
        self.workers[number].wait()
        self.workers[number] = self._start_worker(number)

    def start_producer(self, *arguments: str) -> Process:
        env = self._env | {"LEASEFORGE_REDIS_URL": self._urls["producer"]}
        producer = self._start([sys.executable, "-m", "e2e.bad_day.producer", *arguments], cwd=ROOT, env=env)
        producer.wait_for_output("started")
        return producer

    def check_running(self) -> None:
        for process in (self.server.process, self.producer, *self.workers):
            process.check_running()

    def _start_worker(self, number: int) -> Process:
        arguments = ("e2e.bad_day.tasks", "--queues", WORKER_QUEUES[number], "--concurrency", str(SLOTS))
        if number != PIPED_WORKER:
            return start_worker(self._start, self._urls["worker"], *arguments, env=self._env)
        os.mkfifo(pipe := FOLDER / f"{uuid.uuid4()}.pipe")
        self.log_reader = self._start(["cat", pipe])
        program = ("sh", "-c", 'exec "$@" > "$0" 2>&1', str(pipe), *LEASEFORGE)
        worker = start_worker(self._start, self._urls["worker"], *arguments, env=self._env, program=program, wait=False)
        await_worker(self.log_reader)
        return worker


def stop(process: Process) -> None:
    process.signal(signal.SIGTERM)
    assert process.wait(within_s=60) == 0, process.output()[-5000:]
