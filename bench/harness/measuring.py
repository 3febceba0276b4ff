"""Measures time, CPU time and Redis commands of a workload."""

import time
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol

from bench.harness.server import Bench, WorkloadFailed

Figures = dict[str, float]
"""Results of one run: `per_second`, and per job `redis_us`, `commands`, `scripts` and `python_us`."""

POLL_INTERVAL_S = 0.02
STALL_TIMEOUT_S = 60.0
_SENT_BY_CLIENTS = ("evalsha", "eval", "blpop", "ping", "hello", "auth", "select", "client|setinfo", "script|load")
"""Commands that clients send and that no script runs."""


class Measurement(Protocol):
    """Runs jobs on an empty server and measures them. Equal measurements run once per round."""

    def __call__(self, bench: Bench, jobs: int, /) -> Figures:
        """Runs the given number of jobs. Raises WorkloadFailed if a job is lost or unfinished."""
        ...

    def __hash__(self) -> int:
        """Equal measurements have the same hash."""
        ...


@dataclass(frozen=True, slots=True)
class Workload:
    """A measurement and its baseline. Runs `share` of the requested jobs, but at least `min_jobs`."""

    name: str
    ours: Measurement
    baseline: Measurement | None
    share: float = 1.0
    min_jobs: int = 1

    def jobs(self, requested: int) -> int:
        """Returns the number of jobs to run."""
        return max(self.min_jobs, round(requested * self.share))


class Meter:
    """Measures from its creation until `stop`.

    `python_us` is the CPU time of the given processes, or else of this one. `commands` counts all Redis commands,
    including those inside scripts. `scripts` counts script calls, which are the round trips.
    For work that starts by itself, `starts_at` is the Unix time from which `seconds` counts.
    """

    def __init__(self, bench: Bench, pids: Sequence[int] = (), *, starts_at: float | None = None) -> None:
        self._bench = bench
        self._pids = pids
        self._polls = bench.polls
        self._server = _server(bench)
        self._python = self._python_cpu_s()
        self._started = time.perf_counter() + (0 if starts_at is None else starts_at - time.time())

    def stop(self, jobs: int) -> Figures:
        """Returns the results for the given number of jobs."""
        elapsed_s = time.perf_counter() - self._started
        python = self._python_cpu_s() - self._python
        server = _server(self._bench)
        used = {name: value - self._server[name] for name, value in server.items()}
        # Subtract commands of the measurement itself: the polls and three INFO calls, one of them not counted yet.
        commands = used["commands"] - (self._bench.polls - self._polls) - 2
        return {
            "seconds": elapsed_s,
            "per_second": jobs / elapsed_s,
            "redis_us": used["cpu_s"] / jobs * 1e6,
            "commands": commands / jobs,
            "scripts": used["scripts"] / jobs,
            "python_us": python / jobs * 1e6,
        }

    def _python_cpu_s(self) -> float:
        return sum(map(read_cpu_s, self._pids)) if self._pids else time.process_time()


class SlowLog:
    """Records the Redis commands that take 1 ms or longer, from its creation on."""

    def __init__(self, raw: Any) -> None:
        self._raw = raw
        raw.config_set("slowlog-log-slower-than", 1000)
        raw.config_set("slowlog-max-len", 100_000)
        raw.slowlog_reset()

    def read(self) -> list[tuple[float, str]]:
        """Returns the time in ms and the text of each command."""
        entries = self._raw.slowlog_get(100_000)
        return [(entry["duration"] / 1000, entry["command"].decode("utf-8", "replace")) for entry in entries]


def count_requests(raw: Any) -> Counter[str]:
    """Returns how many commands clients have sent, by name. Commands inside scripts do not count."""
    calls = raw.info("commandstats")
    return Counter({name: calls.get(f"cmdstat_{name}", {"calls": 0})["calls"] for name in _SENT_BY_CLIENTS})


def percentile(values: Sequence[float], percent: float) -> float:
    """Returns the value that `percent` of the values do not exceed."""
    return sorted(values)[min(len(values) - 1, int(len(values) * percent / 100))]


def wait_until(
    count: Callable[[], int], goal: int, *, description: str, check: Callable[[], None] = lambda: None
) -> None:
    """Polls every 20 ms until the goal is reached. Raises WorkloadFailed after a minute without progress."""
    last, since = -1, time.monotonic()
    while (now := count()) < goal:
        if now != last:
            last, since = now, time.monotonic()
        elif time.monotonic() - since > STALL_TIMEOUT_S:
            raise WorkloadFailed(f"{now:,} of {goal:,} {description}, no progress for {STALL_TIMEOUT_S:g} s")
        check()
        time.sleep(POLL_INTERVAL_S)


def list_process_tree(pid: int) -> list[int]:
    """Returns a process and its descendants."""
    children = []
    for status in Path("/proc").glob("[0-9]*/status"):
        with suppress(OSError):  # the process has ended
            children += [int(status.parent.name)] if f"\nPPid:\t{pid}\n" in status.read_text() else []
    return [pid, *(each for child in children for each in list_process_tree(child))]


def read_cpu_s(pid: int) -> float:
    """Returns the CPU time of another process. Linux only, because it derives the clock id from the pid."""
    return time.clock_gettime((~pid << 3) | 2)


def _server(bench: Bench) -> dict[str, float]:
    cpu: Any = bench.raw.info("cpu")
    calls: Any = bench.raw.info("commandstats")
    return {
        "cpu_s": float(cpu["used_cpu_user"]) + float(cpu["used_cpu_sys"]),
        "commands": sum(float(entry["calls"]) for entry in calls.values()),
        "scripts": sum(float(calls.get(f"cmdstat_{name}", {"calls": 0})["calls"]) for name in ("evalsha", "eval")),
    }
