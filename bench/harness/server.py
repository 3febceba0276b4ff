"""Starts a Redis server for the benchmarks."""

import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from unittest.mock import patch

import redis

from leaseforge.features.embedded.binary import choose_binary, find_binary
from leaseforge.model.keys import queue_key

# Producers import this module with the code of another checkout, which the helpers of our tests may not fit.
lazy from tests.support.servers import launch_server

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

    def count(self, state: str, queue: str = QUEUE) -> int:
        """Returns how many jobs of the queue have ever reached the state."""
        self.polls += 1
        total: Any = self.raw.hget(queue_key(queue, "counts"), state)
        return int(total or 0)


@contextmanager
def bench_server(program: str | None = None, *, sync_ms: int = 0) -> Iterator[Bench]:
    """Starts a server without persistence. The default program is the same as for `leaseforge dev`.

    Each of its syncs to disk takes at least `sync_ms`.
    """
    with tempfile.TemporaryDirectory(prefix="leaseforge-bench-") as name:
        folder = Path(name)
        binary = choose_binary(folder) if program is None else find_binary(program)
        if binary is None:
            raise WorkloadFailed(f"{program} is not installed")
        with patch.dict(os.environ, {"LD_PRELOAD": _build_slow_disk(folder, sync_ms)} if sync_ms else {}):
            server = launch_server(folder, binary)
        try:
            with redis.Redis.from_url(server.url) as raw:
                yield Bench(server.url, raw, str(binary), folder)
        finally:
            server.stop()


def _build_slow_disk(folder: Path, sync_ms: int) -> str:
    """Compiles slow_disk.c, and returns the path of the library."""
    compiler = shutil.which("cc")
    if compiler is None:
        raise WorkloadFailed("a slower disk needs a C compiler: install gcc")
    source, library = Path(__file__).with_name("slow_disk.c"), folder / "slow_disk.so"
    subprocess.run([compiler, "-shared", "-fPIC", f"-DSYNC_MS={sync_ms}", "-o", library, source], check=True)
    return str(library)
