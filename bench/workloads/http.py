"""Enqueues jobs over HTTP with one server process. The baseline uses the Python client."""

import asyncio
import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

from bench.harness.measuring import Figures, Measurement, Meter, Workload
from bench.harness.processes import checkout_environment, process_group
from bench.harness.server import QUEUE, Bench, WorkloadFailed
from bench.workloads.enqueues import EnqueueConcurrently, EnqueueInBulk, EnqueueOneByOne
from bench.workloads.filling import PAYLOAD, check_enqueued
from tests.support.leaseforge_processes import ServerProcess, start_api_server

PER_REQUEST = 100
"""Jobs per bulk request."""


@dataclass(frozen=True, slots=True)
class RunningServer:
    """A server, with the headers of a user who may enqueue."""

    server: ServerProcess
    headers: Mapping[str, str]

    def request(self, path: str, body: Any) -> bytes:
        """Returns the bytes of a POST request."""
        content = json.dumps(body).encode()
        headers = {**self.headers, "Host": "127.0.0.1", "Content-Type": "application/json"}
        head = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        return f"POST {path} HTTP/1.1\r\n{head}Content-Length: {len(content)}\r\n\r\n".encode() + content


@contextmanager
def serving(bench: Bench, *, checkout: Path | None = None, log_level: str = "warning") -> Iterator[RunningServer]:
    """Starts a server process, with the code of another checkout if given."""
    env = checkout_environment(checkout)
    with process_group(bench) as start:
        server = start_api_server(start, bench.url, cwd=checkout, env=env, LOG_LEVEL=log_level)
        yield RunningServer(server, server.login())


class Connection:
    """An open connection, for one request at a time. It costs less CPU time than an HTTP library."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer

    @classmethod
    async def open(cls, served: RunningServer) -> Self:
        """Connects to the server."""
        return cls(*await asyncio.open_connection("127.0.0.1", served.server.port))

    async def send(self, request: bytes) -> None:
        """Sends a request and reads the response. Raises WorkloadFailed if the status is not 200 or 201."""
        self._writer.write(request)
        head = (await self._reader.readuntil(b"\r\n\r\n")).lower()
        _, _, rest = head.partition(b"\r\ncontent-length:")
        body = await self._reader.readexactly(int(rest.partition(b"\r\n")[0]))
        if head[9:12] not in (b"200", b"201"):
            raise WorkloadFailed(f"the server returned {head[9:12].decode()}: {body[:300]!r}")

    def close(self) -> None:
        """Closes the connection."""
        self._writer.close()


@dataclass(frozen=True, slots=True)
class OverHttp:
    """Clients that each send one request after the other on their own connection.

    `bulk` is the number of jobs in a request, 0 for `POST /api/jobs`.
    """

    clients: int
    bulk: int = 0

    def __call__(self, bench: Bench, jobs: int) -> Figures:
        """Enqueues the given number of jobs. `python_us` is the CPU time of the server per job."""
        with serving(bench) as served:
            figures = asyncio.run(self._measure(bench, served, jobs))
        check_enqueued(bench, jobs + self.clients * (self.bulk or 1))
        return figures

    async def _measure(self, bench: Bench, served: RunningServer, jobs: int) -> Figures:
        connections = [await Connection.open(served) for _ in range(self.clients)]
        try:
            await self.from_all(connections, self.requests(served, self.clients * (self.bulk or 1)))
            requests = self.requests(served, jobs)
            meter = Meter(bench, [served.server.process.pid])
            await self.from_all(connections, requests)
            return meter.stop(jobs)
        finally:
            for connection in connections:
                connection.close()

    def requests(self, served: RunningServer, jobs: int) -> list[bytes]:
        """Builds the requests for the given number of jobs."""
        job = {"type": "nothing", "payload": PAYLOAD, "queue": QUEUE}
        if not self.bulk:
            return [served.request("/api/jobs", job)] * jobs
        sizes = (self.bulk, jobs % self.bulk)
        full, rest = (served.request("/api/jobs/bulk", {"jobs": [job] * size}) for size in sizes)
        return [full] * (jobs // self.bulk) + [rest] * (jobs % self.bulk > 0)

    async def from_all(self, connections: Sequence[Connection], requests: Sequence[bytes]) -> None:
        """Distributes the requests over the connections and sends them. Raises WorkloadFailed."""
        left = iter(requests)

        async def client(connection: Connection) -> None:
            for request in left:
                await connection.send(request)

        try:
            async with asyncio.TaskGroup() as group:
                for connection in connections:
                    group.create_task(client(connection))
        except ExceptionGroup as failures:
            raise failures.exceptions[0] from None


def _single(clients: int, baseline: Measurement) -> Workload:
    return Workload(f"http, {clients} client{'s' * (clients > 1)}", OverHttp(clients), baseline, share=0.1)


HTTP = (
    _single(1, EnqueueOneByOne()),
    _single(8, EnqueueConcurrently(8)),
    _single(64, EnqueueConcurrently(64)),
    Workload("http bulk, 8 clients", OverHttp(8, PER_REQUEST), EnqueueInBulk()),
)
