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
from leaseforge.store.keys import queue_key
from tests.support.leaseforge_processes import ROOT


@dataclass(frozen=True, slots=True)
class Peer:
    """A job queue. The Redis keys in `pending_keys` disappear when all jobs are acknowledged.

    Slower queues run only a `share` of the jobs. `features` are those that some workloads need.
    """

    name: str
    argv: Sequence[str | Path]
    pending_keys: Sequence[str]
    share: float = 1.0
    features: Sequence[str] = ()
    env: Mapping[str, str] = field(default_factory=dict)


def leaseforge(name: str = "Leaseforge", checkout: Path | None = None) -> Peer:
    """Returns Leaseforge, with the code of another checkout if given."""
    return Peer(
        name,
        [sys.executable, "-m", "bench.peers.programs.with_leaseforge"],
        [queue_key(QUEUE, state) for state in ("ready", "running", "scheduled", "retrying")],
        features=("async", "bulk", "batch"),
        env=checkout_environment(checkout),
    )


def other_queues(environment: Path) -> dict[str, Peer]:
    """Returns the other queues. `environment` is a virtual environment that also contains `node_modules`."""
    python = environment / "bin/python"
    peers = [
        Peer(
            "BullMQ",
            ["node", "bench/peers/programs/with_bullmq.js"],
            ["bull:bench:wait", "bull:bench:active", "bull:bench:delayed"],
            features=("async", "bulk"),
            env={"NODE_PATH": str(environment / "node_modules")},
        ),
        Peer(
            "Dramatiq",
            [python, "-m", "bench.peers.programs.with_dramatiq"],
            ["dramatiq:bench.msgs", "dramatiq:bench.DQ.msgs"],
            share=0.2,
            env={"dramatiq_queue_prefetch": "256"},
        ),
        Peer("Huey", [python, "-m", "bench.peers.programs.with_huey"], ["huey.redis.bench"], share=0.2),
        Peer("Celery", [python, "-m", "bench.peers.programs.with_celery"], ["celery", "unacked"], share=0.1),
    ]
    return {peer.name.lower(): peer for peer in peers}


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
                [*peer.argv, url], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, cwd=ROOT, env=env
            )
            stack.enter_context(process)
            stack.callback(process.kill)
            programs.append(Program(process))
        for program in programs:
            program.read()
        yield programs
