"""Starts worker processes and bare loops for one run."""

import json
import os
import signal
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from bench.harness.bare_loop import BareSpec, command_line
from bench.harness.measuring import wait_until
from bench.harness.server import QUEUE, Bench, WorkloadFailed
from leaseforge import Client, JobState
from leaseforge.features.workers.queries import list_workers
from tests.support.leaseforge_processes import LEASEFORGE, ROOT, start_worker
from tests.support.processes import Process, ProcessGroup, StartProcess

_SOURCES = ("engine", "auth", "control", "api", "console", "worker", "cli")
_SETTLE_DELAY_S = 0.3
_EXIT_TIMEOUT_S = 60.0


@dataclass(frozen=True, slots=True)
class Children:
    """Processes that work on the queue."""

    bench: Bench
    processes: Sequence[Process]

    @property
    def pids(self) -> list[int]:
        """Their process ids."""
        return [process.pid for process in self.processes]

    def check(self) -> None:
        """Raises ChildEnded if one of them has ended."""
        for process in self.processes:
            process.check_running()

    def wait_for(self, jobs: int, state: JobState = JobState.COMPLETED) -> None:
        """Waits until this number of jobs has reached the state. Raises WorkloadFailed."""
        wait_until(lambda: self.bench.count(state), jobs, description=f"jobs are {state.value}", check=self.check)

    def start_bare_loops(self) -> None:
        """Starts the work of bare loops."""
        for process in self.processes:
            process.signal(signal.SIGUSR1)

    def reports(self) -> list[Any]:
        """Waits for the results of all bare loops."""
        outputs = [process.wait_for_output("finished", within_s=600) for process in self.processes]
        return [json.loads(output.splitlines()[-2]) for output in outputs]

    def stop(self) -> None:
        """Stops all processes at the same time. Raises WorkloadFailed if one exits with an error."""
        for process in self.processes:
            process.signal(signal.SIGTERM)
        for process in self.processes:
            if status := process.wait(within_s=_EXIT_TIMEOUT_S):
                raise WorkloadFailed(f"a process ended with status {status}: {process.output()[-600:]}")


def checkout_environment(checkout: Path | None) -> dict[str, str]:
    """Returns the variables that make a process use the code of another checkout."""
    return {"PYTHONPATH": os.pathsep.join(str(checkout / part) for part in _SOURCES)} if checkout else {}


@contextmanager
def process_group(bench: Bench) -> Iterator[StartProcess]:
    """Starts processes with logs in a new folder of the benchmark."""
    with ProcessGroup(Path(tempfile.mkdtemp(dir=bench.folder))) as start:
        yield start


@contextmanager
def workers(
    bench: Bench,
    *,
    processes: int = 1,
    concurrency: int | None = None,
    batch: int | None = None,
    program: Sequence[str] = LEASEFORGE,
    queues: str = QUEUE,
    checkout: Path | None = None,
) -> Iterator[Children]:
    """Starts worker processes, waits until they are registered and idle, and stops them at the end.

    None keeps the default of a setting. `program` replaces the `leaseforge` command.
    """
    options = [("--concurrency", concurrency), ("--batch-size", batch)]
    arguments = [word for name, value in options if value is not None for word in (name, str(value))]
    with process_group(bench) as start, Client(bench.url) as client:
        started = [
            start_worker(
                start,
                bench.url,
                "bench.tasks",
                "--queues",
                queues,
                *arguments,
                program=program,
                wait=False,
                env=checkout_environment(checkout),
                METRICS_ADDR="off",
            )
            for _ in range(processes)
        ]
        children = Children(bench, started)
        wait_until(
            lambda: client.run(list_workers()).total, processes, description="workers are up", check=children.check
        )
        time.sleep(_SETTLE_DELAY_S)
        yield children
        children.stop()


@contextmanager
def bare_loops(bench: Bench, spec: BareSpec, *, processes: int = 1) -> Iterator[Children]:
    """Starts bare loops that are connected and wait for `start_bare_loops`."""
    with process_group(bench) as start:
        children = Children(bench, [start(command_line(spec), cwd=ROOT) for _ in range(processes)])
        for process in children.processes:
            process.wait_for_output("ready")
        yield children
        children.stop()
