"""Measures a bulk retry while workers and clients use the same queue, and repeats it while its server is killed.

Checks afterwards that each job was retried once, and that no job was retried which died later.
"""

import asyncio
import itertools
import signal
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

import httpx

from bench.harness.measuring import SlowLog, percentile
from bench.harness.server import Bench
from bench.scale.population import Population, job_id
from bench.scale.requests import api_client
from leaseforge import Context, task
from leaseforge.model.keys import queue_key
from tests.support.leaseforge_processes import ServerProcess, start_worker
from tests.support.processes import StartProcess
from tests.support.waiting import eventually_sync

CLIENTS = 8
INTERVAL_S = 0.1
"""Time between two requests of a client."""
LATE_JOBS = 200
"""Jobs that die while the retry runs."""
_TIMEOUT_S = 900.0


async def wait(ctx: Context, payload: object) -> None:
    """Waits, so that the slots of a worker limit it and not the machine."""
    await asyncio.sleep(0.05)


@task(max_attempts=1)
async def breaks(ctx: Context, payload: object) -> None:
    """Fails at once."""
    raise ValueError("broke again")


tasks = [breaks, *(task(name=name)(wait) for name in ("rare", *(f"type-{n}" for n in range(40))))]


def population(jobs: int) -> Population:
    """Returns one queue with `jobs` dead jobs for each of two retries, and ready jobs that keep the workers busy."""
    ready = 0.8 * jobs
    total = 2 * jobs + ready
    return Population(round(total), 1, workers=0, running=0, shares={"dead": 2 * jobs / total, "ready": ready / total})


@dataclass(frozen=True, slots=True)
class Row:
    """Response times of the clients during one phase, and the longest Redis command. All times are in ms."""

    name: str
    seconds: float
    requests: int
    p50_ms: float
    p95_ms: float
    p99_ms: float
    max_command_ms: float

    def __str__(self) -> str:
        return (
            f"{self.name:24}{self.seconds:8.1f}{self.requests:10}{self.p50_ms:8.1f}{self.p95_ms:8.1f}{self.p99_ms:8.1f}"
            f"{self.max_command_ms:14.1f}"
        )


HEADING = f"{'':24}{'seconds':>8}{'requests':>10}{'p50':>8}{'p95':>8}{'p99':>8}{'max command':>14}"


class BulkRetry:
    """Two retries of `jobs` dead jobs each. `rows` has the results."""

    def __init__(self, bench: Bench, start: StartProcess, serve: Callable[[], ServerProcess], jobs: int) -> None:
        self.raw: Any = bench.raw
        self.jobs = jobs
        self.rate = min(10_000, 4 * jobs)
        self.rows: list[Row] = []
        self._serve = serve
        self._server = serve()
        # One login for all clients, because the server limits login attempts.
        self._headers = self._server.login()
        [self._queue] = population(jobs).names()
        for _ in range(2):
            start_worker(start, bench.url, "bench.scale.bulk_retry:tasks", "--queues", self._queue)

    def run(self, *, before_s: float = 20.0) -> Sequence[Row]:
        """Measures the clients alone, then during a retry, then a retry whose server is killed."""
        print(HEADING, flush=True)
        until = datetime.now(UTC).isoformat().replace("+00:00", "Z")
        with self._server.client(self._headers) as client:
            with self._clients("before"):
                time.sleep(before_s)
            middle = _json(client.get(f"/api/jobs/{job_id(self.jobs + 1)}"))["created_at"]
            with self._clients("counting"):
                first = self._create(client, f"created:<{middle}")
            late = self._late_jobs(client)
            with self._clients("retrying"):
                _json(client.post(f"/api/bulk/{first}/run", json={}))
                self._wait(client, first, lambda operation: operation["state"] == "done")
            self._check(range(1, self.jobs + 1), late)

            second = self._create(client, f"created:>={middle} created:<{until}")
            _json(client.post(f"/api/bulk/{second}/run", json={}))
            self._wait(client, second, lambda operation: operation["counts"]["done"] >= self.jobs // 3)
        self._server.process.signal(signal.SIGKILL)
        self._server.process.wait()
        with api_client(self._serve()) as client:
            self._wait(client, second, lambda operation: operation["state"] == "done")
        self._check(range(self.jobs + 1, 2 * self.jobs + 1), late)
        return self.rows

    @contextmanager
    def _clients(self, name: str) -> Iterator[None]:
        """Sends requests from several threads during the block."""
        times: list[float] = []
        failures: list[Exception] = []
        stop = threading.Event()
        arguments = (times, failures, stop)
        threads = [threading.Thread(target=self._send, args=(number, *arguments)) for number in range(CLIENTS)]
        log, started = SlowLog(self.raw), time.monotonic()
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            stop.set()
            for thread in threads:
                thread.join()
        if failures:
            raise failures[0]
        seconds = time.monotonic() - started
        p50, p95, p99 = (percentile(times or [0.0], percent) for percent in (50, 95, 99))
        max_command_ms = max((ms for ms, _ in log.read()), default=0.0)
        self.rows.append(Row(name, seconds, len(times), p50, p95, p99, max_command_ms))
        print(self.rows[-1], flush=True)

    def _send(self, number: int, times: list[float], failures: list[Exception], stop: threading.Event) -> None:
        job = {"type": "type-1", "queue": self._queue, "payload": {"to": "ada@example.com"}}
        requests: Sequence[tuple[str, str, Any]] = (
            ("POST", "/api/jobs", job),
            ("GET", f"/api/queues/{self._queue}", None),
            ("POST", "/api/jobs", job),
            ("GET", f"/api/jobs?queue={self._queue}&state=dead&limit=20", None),
            ("POST", "/api/jobs", job),
            ("GET", f"/api/jobs/{job_id(7)}", None),
        )
        try:
            with self._server.client(self._headers) as client:
                due = time.perf_counter() + number * INTERVAL_S / CLIENTS
                for method, path, body in itertools.islice(itertools.cycle(requests), number, None):
                    if stop.wait(max(0.0, due - time.perf_counter())):
                        return
                    _json(client.request(method, path, json=body))
                    # Measured from the time it was due, because a slow response delays the next request.
                    times.append((time.perf_counter() - due) * 1000)
                    due = max(due + INTERVAL_S, time.perf_counter() - 1.0)
        except Exception as error:
            failures.append(error)

    def _create(self, client: httpx.Client, created: str) -> str:
        """Creates an operation for one half of the dead jobs and waits until it has counted them."""
        query = f"queue:{self._queue} state:dead {created}"
        body = {"action": "retry", "q": query, "reason": "benchmark", "rate_per_second": self.rate}
        operation = str(_json(client.post("/api/bulk", json=body))["id"])
        counted = self._wait(client, operation, lambda operation: operation["state"] == "ready")
        assert counted["counts"]["total"] == self.jobs, counted
        return operation

    def _wait(self, client: httpx.Client, operation: str, is_reached: Callable[[Any], bool]) -> Any:
        def read() -> Any:
            found = _json(client.get(f"/api/bulk/{operation}"))
            if found["state"] in ("failed", "stopped", "aborted"):
                raise RuntimeError(f"the operation is {found['state']}: {found['error']}")
            return found if is_reached(found) else None

        return eventually_sync(read, within_s=_TIMEOUT_S, every_s=0.1)

    def _late_jobs(self, client: httpx.Client) -> list[str]:
        """Creates dead jobs that match the filter but died after the operation was created."""
        job = {"type": "breaks", "queue": self._queue, "priority": 100, "max_attempts": 1}
        ids: list[str] = _json(client.post("/api/jobs/bulk", json={"jobs": [job] * LATE_JOBS}))["ids"]
        eventually_sync(lambda: set(self._fields(ids, "state")) == {b"dead"}, within_s=60, every_s=0.1)
        return ids

    def _check(self, numbers: Sequence[int], late: list[str]) -> None:
        replays = Counter(self._fields([job_id(number) for number in numbers], "replays"))
        assert replays == {b"1": len(numbers)}, replays
        assert set(self._fields(late, "replays")) == {None}

    def _fields(self, ids: Sequence[str], name: str) -> list[bytes | None]:
        found: list[bytes | None] = []
        for start in range(0, len(ids), 1000):
            pipeline = self.raw.pipeline(transaction=False)
            for id in ids[start : start + 1000]:
                pipeline.hget(queue_key(self._queue, f"job:{id}"), name)
            found += pipeline.execute()
        return found


def _json(answer: httpx.Response) -> Any:
    assert answer.is_success, f"{answer.request.method} {answer.request.url}: {answer.status_code} {answer.text[:300]}"
    return answer.json() if answer.content else None
