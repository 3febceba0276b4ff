"""The processes of the trial: a server with the journal, four workers and a producer."""

import signal
import sys
from collections.abc import Mapping

from tests.support.leaseforge_processes import ROOT, start_api_server, start_worker
from tests.support.processes import Process, StartProcess
from tests.support.secure_redis import secure_url

WORKER_QUEUES = ("urgent,billing,reports", "urgent=3,billing=2,reports=1") * 2
SLOTS = 8


class Installation:
    """`env` is the environment of all new processes. Its PYTHONPATH selects their release."""

    def __init__(self, start: StartProcess, redis_url: str, dsn: str, env: Mapping[str, str]) -> None:
        self._start, self._redis_url, self._dsn, self._env = start, redis_url, dsn, dict(env)
        self.server = start_api_server(start, redis_url, env=env, PG_DSN=dsn)
        self.producer = self.start_producer()
        self.workers = [self._start_worker(queues) for queues in WORKER_QUEUES]

    def deploy(self, python_path: str) -> None:
        """Replaces one process after the other with the release on this path."""
        self._env["PYTHONPATH"] = python_path
        for number, old in enumerate(self.workers):
            self.workers[number] = self._start_worker(WORKER_QUEUES[number])
            stop(old)
        old_server = self.server
        self.server = start_api_server(self._start, self._redis_url, env=self._env, PG_DSN=self._dsn)
        stop(old_server.process)
        stop(self.producer)  # first, because two producers would have no common order
        self.producer = self.start_producer()

    def restart_worker(self, number: int) -> None:
        self.workers[number].wait()
        self.workers[number] = self._start_worker(WORKER_QUEUES[number])

    def start_producer(self, *arguments: str) -> Process:
        env = self._env | {"LEASEFORGE_REDIS_URL": secure_url(self._redis_url, "producer")}
        producer = self._start([sys.executable, "-m", "e2e.bad_day.producer", *arguments], cwd=ROOT, env=env)
        producer.wait_for_output("started")
        return producer

    def check_running(self) -> None:
        for process in (self.server.process, self.producer, *self.workers):
            process.check_running()

    def _start_worker(self, queues: str) -> Process:
        arguments = ("e2e.bad_day.tasks", "--queues", queues, "--concurrency", str(SLOTS))
        return start_worker(self._start, self._redis_url, *arguments, env=self._env)


def stop(process: Process) -> None:
    process.signal(signal.SIGTERM)
    assert process.wait(within_s=60) == 0, process.output()[-5000:]
