"""The job queues to compare, and their processes."""

import json
import os
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

from bench.harness.processes import checkout_environment
from bench.harness.server import QUEUE, WorkloadFailed
from bench.peers.programs.protocol import Command
from leaseforge.model.keys import queue_key
from tests.support.leaseforge_processes import ROOT


@dataclass(frozen=True, slots=True)
class Peer:
    """A job queue. The Redis keys in `pending_keys` are empty when all jobs are acknowledged.

    Slower queues run only a `share` of the jobs. `features` are those that some workloads need.
    """

    name: str
    argv: Sequence[str | Path]
    pending_keys: Sequence[str]
    share: float = 1.0
    features: Sequence[str] = ()
    env: Mapping[str, str] = field(default_factory=dict)
    folder: Path = ROOT


def leaseforge(name: str = "Leaseforge", checkout: Path | None = None) -> Peer:
    """Returns Leaseforge, with the code of another checkout if given."""
    return Peer(
        name,
        [sys.executable, "-m", "bench.peers.programs.with_leaseforge"],
        [queue_key(QUEUE, state) for state in ("ready", "running", "scheduled", "retrying")],
        features=("async", "bulk", "delay", "batch"),
        env=checkout_environment(checkout),
        folder=checkout or ROOT,  # its own program knows its internal modules
    )


def other_queues(environment: Path) -> dict[str, Peer]:
    """Returns the other queues. `environment` is a virtual environment that also contains `node_modules`."""

    def python(name: str, keys: Sequence[str], share: float, *features: str, **env: str) -> Peer:
        module = f"bench.peers.programs.with_{name.lower().replace('-', '_')}"
        return Peer(name, [environment / "bin/python", "-m", module], keys, share, features, env)

    older_redis = str(environment / "older-redis")
    bull_keys = ["bull:bench:wait", "bull:bench:active", "bull:bench:delayed"]
    peers = [
        Peer(
            "BullMQ",
            ["node", "bench/peers/programs/with_bullmq.js"],
            bull_keys,
            features=("async", "bulk", "delay", "batch"),  # for the ratio only: it always claims one job
            env={"NODE_PATH": str(environment / "node_modules")},
        ),
        python(
            "Dramatiq", ["dramatiq:bench.msgs", "dramatiq:bench.DQ.msgs"], 0.1, "delay", dramatiq_queue_prefetch="256"
        ),
        python("Huey", ["huey.redis.bench"], 0.1, "delay"),
        python("Celery", ["celery", "unacked"], 0.04, "delay"),
        python("RQ", ["rq:queue:bench", "rq:wip:bench"], 0.015, "bulk"),
        python("arq", ["arq:queue"], 0.03, "async", "delay", PYTHONPATH=older_redis),
        python("SAQ", ["saq:bench:incomplete"], 0.04, "async", "delay", PYTHONPATH=older_redis),
        python("Taskiq", ["taskiq"], 0.08, "async"),
        python(
            "streaQ",
            ["streaq:bench:queues:normal", "streaq:bench:queues:delayed:normal"],
            0.04,
            "async",
            "bulk",
            "delay",
        ),
        python("BullMQ-py", bull_keys, 0.05, "async", "bulk", "delay"),
    ]
    return {peer.name.lower(): peer for peer in peers}


def dbos(environment: Path, postgres_url: str) -> Peer:
    """Returns DBOS, which runs only the workloads with steps."""
    argv = (environment / "bin/python", "-m", "bench.peers.programs.with_dbos")
    return Peer(
        "DBOS", argv, (), share=0.25, env={"POSTGRES_URL": postgres_url, "PYTHONPATH": str(environment / "dbos")}
    )


@dataclass(frozen=True, slots=True)
class Program:
    """A running program of a peer."""

    process: subprocess.Popen[str]

    def call(self, command: Command) -> Any:
        """Sends a command and returns the reply. Raises WorkloadFailed."""
        print(json.dumps(asdict(command)), file=self.process.stdin, flush=True)
        return self.read()

    def read(self) -> Any:
        """Returns the next reply. Raises WorkloadFailed if the program has ended."""
        assert self.process.stdout is not None
        if line := self.process.stdout.readline():
            return json.loads(line)
        raise WorkloadFailed(f"{self.process.args!r} ended with status {self.process.wait()}")


@contextmanager
def start_programs(peers: Sequence[Peer], url: str) -> Iterator[list[Program]]:
    """Starts one program for each peer, waits until all are ready, and kills them at the end."""
    with ExitStack() as stack:
        programs = []
        for peer in peers:
            env = {**os.environ, "PYTHONWARNINGS": "ignore", "PYTHONDONTWRITEBYTECODE": "", **peer.env}
            process = subprocess.Popen(
                [*peer.argv, url], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, cwd=peer.folder, env=env
            )
            stack.enter_context(process)
            stack.callback(process.kill)
            programs.append(Program(process))
        for program in programs:
            program.read()
        yield programs
