"""The headline workloads: each queue's own worker command, and plain functions as tasks.

Leaseforge keeps its defaults. bench/README.md lists the options of the other queues.
"""

import os
import random
import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from itertools import accumulate
from pathlib import Path

from bench.harness.measuring import Figures, list_process_tree, percentile, wait_until
from bench.harness.processes import checkout_environment
from bench.harness.server import Bench, WorkloadFailed
from bench.peers.peers import Peer, Program, start_programs
from bench.peers.programs.protocol import Command
from bench.peers.workloads import check_runs
from tests.support.leaseforge_processes import ROOT
from tests.support.proxy import proxied

_PADDING = 172
"""Makes a payload of about 200 bytes."""
_WARM_UP_JOBS = 5
_WARM_UP_RUNS = 200
_SPARE_BACKLOG_S = 5
"""The backlog lasts this much longer than the urgent jobs should need to arrive."""
_APPS = "bench.peers.apps"


@dataclass(frozen=True, slots=True)
class Headline:
    """A workload. `pool` is threads, processes or gevent. Without `slots` it measures enqueueing.

    With `urgent_queues`, each of them gets `jobs` while a backlog keeps all slots busy. These jobs arrive
    `urgent_gap_s` apart on average, and their tasks wait `urgent_wait_s`. `round_trip_s` delays only the worker.
    """

    name: str
    jobs: int
    slots: int = 0
    pool: str = "threads"
    wait_s: float = 0
    has_results: bool = False
    urgent_queues: tuple[str, ...] = ()
    urgent_gap_s: float = 0
    urgent_wait_s: float = 0
    round_trip_s: float = 0


HEADLINES = (
    Headline("single enqueues", 5000),
    Headline("empty tasks, 8 threads", 20_000, slots=8),
    Headline("tasks that wait 10 ms, 64 threads", 10_000, slots=64, wait_s=0.01),
    Headline("tasks that wait 10 ms, 64 slots, gevent for Python peers", 10_000, slots=64, pool="gevent", wait_s=0.01),
    Headline("empty tasks, 2 child processes (isolate=True)", 10_000, slots=2, pool="processes"),
    Headline("enqueue to result", 300, slots=8, has_results=True),
    Headline(
        "wait of an urgent job beside a backlog",
        200,
        slots=8,
        wait_s=0.01,
        urgent_queues=("urgent",),
        urgent_gap_s=0.03,
        urgent_wait_s=0.01,
    ),
    Headline(
        "three queues at a round trip of 5 ms",
        2000,
        slots=16,
        wait_s=0.1,
        urgent_queues=("urgent", "second"),
        urgent_gap_s=0.01,
        round_trip_s=0.005,
    ),
)


@dataclass(frozen=True, slots=True)
class Application:
    """The producer and the worker command of a queue. Slower queues run only a `share` of the jobs.

    `latency_env` applies only to the rows that measure a wait.
    """

    name: str
    producer: list[str]
    worker: Callable[[Headline], list[str]]
    share: float = 1.0
    env: Mapping[str, str] = field(default_factory=dict)
    latency_env: Mapping[str, str] = field(default_factory=dict)


def leaseforge_application(
    name: str = "Leaseforge", checkout: Path | None = None, module: str = "for_leaseforge"
) -> Application:
    """Returns Leaseforge, with the code of another checkout if given."""
    app = f"{_APPS}.{module}"
    command = [sys.executable, "-m", "leaseforge_cli", "worker", app, "--metrics-addr=off"]

    def worker(row: Headline) -> list[str]:
        queues = [f"--queues={','.join(row.urgent_queues)},default"] if row.urgent_queues else []
        return [*command, f"--concurrency={row.slots}", *queues]

    return Application(name, [sys.executable, "-m", _APPS, app], worker, env=checkout_environment(checkout))


def other_applications(environment: Path) -> dict[str, Application]:
    """Returns the other queues, from the environment that `make bench-peers` installs."""

    def python(name: str, share: float, command: Callable[[Headline], str]) -> Application:
        program, app = str(environment / "bin/python"), f"{_APPS}.for_{name.lower()}"
        return Application(
            name, [program, "-m", _APPS, app], lambda row: [program, "-m", *command(row).format(app).split()], share
        )

    def with_pool(module: str, row: Headline) -> str:
        return f"gevent.monkey --module {module}" if row.pool == "gevent" else module

    def dramatiq(row: Headline) -> str:
        processes, threads = (row.slots, 1) if row.pool == "processes" else (1, row.slots)
        return f"{with_pool('dramatiq', row)} {{}} --processes={processes} --threads={threads}"

    def huey(row: Headline) -> str:
        kind = {"threads": "thread", "processes": "process", "gevent": "greenlet"}[row.pool]
        return f"{with_pool('huey.bin.huey_consumer', row)} {{}}.huey -w {row.slots} -k {kind} --quiet --no-periodic"

    def celery(row: Headline) -> str:
        pool = "prefork" if row.pool == "processes" else row.pool
        return f"celery -A {{}} worker -c {row.slots} -P {pool} --without-gossip --without-mingle --without-heartbeat"

    node = ["node", "bench/peers/apps/for_bullmq.js"]
    node_path = {"NODE_PATH": str(environment / "node_modules")}
    applications = [
        Application("BullMQ", node, lambda row: [*node, "worker", row.pool, str(row.slots)], env=node_path),
        replace(
            python("Dramatiq", 1.0, dramatiq),
            env={"dramatiq_queue_prefetch": "256"},
            latency_env={"dramatiq_worker_timeout": "2"},  # with 1, it would poll without a pause
        ),
        python("Huey", 1.0, huey),
        python("Celery", 0.3, celery),
    ]
    return {application.name.lower(): application for application in applications}


def run_headline(bench: Bench, application: Application, row: Headline, scale: float) -> Figures:
    """Runs a workload with new processes on an empty server. Raises WorkloadFailed."""
    runs = bench.folder / "runs"
    runs.write_bytes(b"")
    bench.raw.flushall()
    env = {
        **application.env,
        **(application.latency_env if row.urgent_queues or row.has_results else {}),
        "BENCH_URL": bench.url,
        "LEASEFORGE_REDIS_URL": bench.url,
        "BENCH_RUNS": str(runs),
        "BENCH_POOL": row.pool,
        "BENCH_RESULTS": "1" if row.has_results else "",
        "BENCH_WAIT_S": str(row.wait_s),
        "BENCH_URGENT_QUEUES": " ".join(row.urgent_queues),
        "BENCH_URGENT_WAIT_S": str(row.urgent_wait_s),
    }
    jobs = Command("one_by_one", max(10, round(row.jobs * scale * application.share)), padding=_PADDING)
    urgent_jobs = _WARM_UP_JOBS + max(10, round(row.jobs * scale))
    if row.urgent_queues:
        jobs = replace(jobs, jobs=round((urgent_jobs * row.urgent_gap_s + _SPARE_BACKLOG_S) * row.slots / row.wait_s))
    with start_programs([Peer(application.name, application.producer, (), env=env)], bench.url) as [producer]:
        if not row.slots:
            producer.call(Command(jobs.name, _WARM_UP_JOBS))
            return {"per_second": jobs.jobs / producer.call(jobs)["seconds"]}
        if not row.has_results:
            producer.call(jobs)
        with (
            _delay_redis(bench.url, row.round_trip_s) as delayed,
            _start_worker(application.worker(row), env | delayed, bench.folder / "worker.log") as (pid, check),
        ):
            if row.has_results:
                return _wait_for_results(producer, jobs)
            if row.urgent_queues:
                return _wait_for_urgent_jobs(producer, row, urgent_jobs, runs, jobs.jobs, check)
            return _drain(runs, jobs.jobs, check) | {"memory_mib": _read_memory_mib(pid)}


def _wait_for_results(producer: Program, jobs: Command) -> Figures:
    producer.call(Command("results", _WARM_UP_JOBS))
    waits_ms = [wait * 1000 for wait in producer.call(Command("results", jobs.jobs, padding=_PADDING))["waits"]]
    return {"p50_ms": percentile(waits_ms, 50), "p99_ms": percentile(waits_ms, 99)}


def _wait_for_urgent_jobs(
    producer: Program, row: Headline, jobs: int, runs: Path, backlog: int, check: Callable[[], None]
) -> Figures:
    def count_backlog_runs() -> int:
        return len(re.findall(r"^\d", runs.read_text(), re.MULTILINE))

    def count_urgent_runs() -> int:
        return sum(runs.read_text().count(queue) for queue in row.urgent_queues)

    wait_until(count_backlog_runs, _WARM_UP_RUNS, description="tasks have run", check=check)
    before = count_backlog_runs()
    seconds = _send_urgent_jobs(producer, row, jobs)
    if (after := count_backlog_runs()) >= backlog:
        raise WorkloadFailed("the backlog ended before the last urgent job arrived")
    wait_until(count_urgent_runs, jobs * len(row.urgent_queues), description="urgent jobs have run", check=check)
    waits_ms = [float(wait) * 1000 for wait in re.findall(r"urgent (.+)\n", runs.read_text())[_WARM_UP_JOBS:]]
    waits = {"p50_ms": percentile(waits_ms, 50), "p99_ms": percentile(waits_ms, 99)}
    rate = (after - before) / seconds
    return waits | {"backlog_per_second": rate, "busy_share": rate * row.wait_s / row.slots}


def _send_urgent_jobs(producer: Program, row: Headline, jobs: int) -> float:
    """Sends `jobs` to each urgent queue, at the same moments for every application. Returns the elapsed seconds."""
    gaps = random.Random(0)  # even gaps could keep step with the tasks or with a worker's timer
    arrivals = sorted(
        (due_s, queue)
        for queue in row.urgent_queues
        for due_s in accumulate(gaps.uniform(0, 2 * row.urgent_gap_s) for _ in range(jobs))
    )
    started = time.monotonic()
    for due_s, queue in arrivals:
        time.sleep(max(0, started + due_s - time.monotonic()))
        producer.call(Command(queue, 1, padding=_PADDING))
    return time.monotonic() - started


def _drain(runs: Path, jobs: int, check: Callable[[], None]) -> Figures:
    wait_until(lambda: runs.read_bytes().count(b"\n"), jobs, description="tasks have run", check=check)
    numbers, times = zip(*(line.split() for line in runs.read_text().splitlines()), strict=True)
    check_runs(list(map(int, numbers)), jobs, attempts=1)
    return {"per_second": jobs / (max(map(float, times)) - min(map(float, times)))}


def _read_memory_mib(pid: int) -> float:
    """Returns the memory of a process and its descendants. A shared page counts in parts (PSS)."""
    totals = "".join(Path(f"/proc/{each}/smaps_rollup").read_text() for each in list_process_tree(pid))
    return sum(map(int, re.findall(r"^Pss: +(\d+)", totals, re.MULTILINE))) / 1024


@contextmanager
def _delay_redis(url: str, round_trip_s: float) -> Iterator[dict[str, str]]:
    """Yields the variables that give a worker this round trip to Redis. Without a round trip it starts no proxy."""
    if not round_trip_s:
        yield {}
        return
    with proxied(url) as (proxy, delayed_url):
        proxy.latency_s = round_trip_s / 2
        yield {"BENCH_URL": delayed_url, "LEASEFORGE_REDIS_URL": delayed_url}


@contextmanager
def _start_worker(argv: list[str], env: Mapping[str, str], log: Path) -> Iterator[tuple[int, Callable[[], None]]]:
    """Runs a worker command that logs to a file. Yields its pid, and a check that raises if it has ended."""
    with (
        log.open("wb") as output,
        subprocess.Popen(
            argv, stdout=output, stderr=output, cwd=ROOT, env={**os.environ, **env}, start_new_session=True
        ) as worker,
    ):

        def check() -> None:
            if worker.poll() is not None:
                raise WorkloadFailed(f"the worker has ended: {log.read_text()[-2000:]}")

        try:
            yield worker.pid, check
        finally:
            with suppress(ProcessLookupError):
                os.killpg(worker.pid, signal.SIGKILL)
