"""Starts a Redis server for the benchmarks."""

import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import redis

from leaseforge.features.embedded.binary import choose_binary, find_binary
from leaseforge.model.keys import queue_key
from tests.support.servers import launch_server

QUEUE = "bench"


class WorkloadFailed(Exception):
    """A workload did not finish correctly. The message says which jobs are missing or dead."""


@dataclass(slots=True)
class Bench:
    """A running Redis server, with a client for measurements and a folder for logs."""

    url: str
    raw: redis.Redis
    name: str
    folder: Path
    polls: int = field(default=0)
    """Number of commands sent by `count`, to subtract them from the results."""

    def count(self, state: str) -> int:
        """Returns how many jobs of the queue have ever reached the state."""
        self.polls += 1
        total: Any = self.raw.hget(queue_key(QUEUE, "counts"), state)
        return int(total or 0)


@contextmanager
def bench_server(program: str | None = None) -> Iterator[Bench]:
    """Starts a server without persistence. The default program is the same as for `leaseforge dev`."""
    with tempfile.TemporaryDirectory(prefix="leaseforge-bench-") as name:
        folder = Path(name)
        binary = choose_binary(folder) if program is None else find_binary(program)
        if binary is None:
            raise WorkloadFailed(f"{program} is not installed")
        server = launch_server(folder, binary)
        try:
            with redis.Redis.from_url(server.url) as raw:
                yield Bench(server.url, raw, str(binary), folder)
        finally:
            server.stop()
