"""Worker processes as users start them, with the fault tasks."""

import json
import sys
import urllib.error
import urllib.request
from collections.abc import Callable, Sequence
from typing import Any

from tests.faults.ledger import Ledger
from tests.support.leaseforge_processes import LEASEFORGE, await_worker, start_worker
from tests.support.processes import Process, StartProcess

TASKS = "tests.faults.tasks"
FAILING = (sys.executable, "-m", "tests.faults.failing_worker")


class Crew:
    """Starts workers on one server; their handlers write to one ledger."""

    def __init__(self, start: StartProcess, url: str, ledger: Ledger) -> None:
        self._start = start
        self.url = url
        self.ledger = ledger

    def worker(self, *, ready: bool = True, **options: Any) -> Process:
        """One worker; the options are those of `workers`."""
        return self.workers(1, ready=ready, **options)[0]

    def workers(self, count: int, *, ready: bool = True, **options: Any) -> list[Process]:
        """Starts `leaseforge worker` so many times at once, and waits until all work unless told not to.

        Options: `lease_s`, `concurrency`, `drain_s`, `url` (of a proxy, say), `failpoint` (see failing_worker),
        `wrap` (builds the command line that starts the given one); any other is a variable of the environment.
        """
        started = [self._spawn(**options) for _ in range(count)]
        if ready:
            for child in started:
                await_worker(child)
        return started

    def _spawn(
        self,
        *,
        lease_s: float = 2.0,
        concurrency: int = 8,
        drain_s: float = 5.0,
        url: str | None = None,
        failpoint: str | None = None,
        wrap: Callable[[Sequence[str]], Sequence[str]] = list,
        **env: str,
    ) -> Process:
        return start_worker(
            self._start,
            url or self.url,
            TASKS,
            program=LEASEFORGE if failpoint is None else FAILING,
            wrap=wrap,
            wait=False,
            env={**self.ledger.env, "FAILPOINT": failpoint or "", **env},
            LEASE_SECONDS=str(lease_s),
            WORKER_CONCURRENCY=str(concurrency),
            DRAIN_SECONDS=str(drain_s),
            RETRY_DELAY="1",
        )


def log_lines(child: Process, event: str) -> list[dict[str, Any]]:
    """The worker's log lines of one event."""
    lines = (line for line in child.lines() if line.startswith("{") and line.endswith("}"))
    return [line for line in map(json.loads, lines) if line.get("event") == event]


def metric(child: Process, name: str) -> float:
    """A figure of a running worker, summed over its labels; 0 while none has been counted."""
    [started] = log_lines(child, "worker_started")
    with urllib.request.urlopen(f"http://{started['metrics']}/metrics", timeout=10) as answer:
        text = answer.read().decode()
    values = [
        float(line.rpartition(" ")[2])
        for line in text.splitlines()
        if line.startswith(name) and line[len(name) : len(name) + 1] in ("{", " ")
    ]
    assert f"# TYPE {name} " in text, f"{name} is not in:\n{text}"
    return sum(values)


def probe(child: Process, path: str) -> int:
    """The status that a running worker answers a probe with: /livez, /health or /ready."""
    [started] = log_lines(child, "worker_started")
    try:
        with urllib.request.urlopen(f"http://{started['metrics']}{path}", timeout=10) as answer:
            return int(answer.status)
    except urllib.error.HTTPError as refused:
        refused.close()
        return refused.code
