"""The ways to measure one side of a row. Each starts new processes on an empty server."""

import json
import os
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path

import httpx

from bench.harness.measuring import Figures, Meter, list_process_tree, read_cpu_s, wait_until
from bench.harness.processes import Children, checkout_environment, process_group
from bench.harness.server import QUEUE, Bench, WorkloadFailed, bench_server
from bench.workloads.http import serving
from leaseforge import Client
from tests.engine.features.journal.postgres import PostgresServer
from tests.support.leaseforge_processes import ROOT, await_worker
from tests.support.processes import Process

APPS = "bench.features.apps"
_WARM_UP_CALLS = 3
_WARM_UP_JOBS = 100


@dataclass(frozen=True, slots=True)
class Setup:
    """`server` is the program of `bench`. With `checkout`, the processes use its code. `scale` multiplies counts."""

    bench: Bench
    server: str | None
    checkout: Path | None
    scale: float
    env: Mapping[str, str] = field(default_factory=dict)
    queues: Sequence[str] = (QUEUE,)

    def scaled(self, count: int) -> int:
        """Returns the number of items to measure."""
        return max(2, round(count * self.scale))

    def environment(self) -> dict[str, str]:
        """Returns the variables for a producer or a worker."""
        own = {"LEASEFORGE_REDIS_URL": self.bench.url, "LEASEFORGE_METRICS_ADDR": "off"}
        return {**checkout_environment(self.checkout), **own, "BENCH_QUEUES": ",".join(self.queues), **self.env}

    def count_completed(self) -> int:
        """Returns how many jobs have completed in all queues."""
        return sum(self.bench.count("completed", queue) for queue in self.queues)

    def wait_for(self, completed: int, worker: Process) -> None:
        """Waits until this number of jobs has completed. Raises WorkloadFailed."""
        wait_until(self.count_completed, completed, description="jobs are completed", check=worker.check_running)

    def produce(self, function: str, count: int, *, warm_up: int = 0) -> Figures:
        """Calls a function of an application in a new process. Raises WorkloadFailed."""
        argv = [sys.executable, "-m", "bench.features.producer", f"{APPS}.{function}", str(warm_up), str(count)]
        env = {**os.environ, **self.environment()}
        done = subprocess.run(argv, cwd=ROOT, env=env, capture_output=True, text=True, check=False)
        if done.returncode:
            raise WorkloadFailed(done.stderr[-2000:])
        figures: Figures = json.loads(done.stdout.splitlines()[-1])
        return figures

    @contextmanager
    def start(self, arguments: Sequence[str]) -> Iterator[Process]:
        """Runs `python -m` with these arguments during the block."""
        with process_group(self.bench) as start:
            yield start([sys.executable, "-m", *arguments], cwd=ROOT, env=self.environment())


Case = Callable[[Setup], Figures]
"""Returns `python_us` and `redis_us` for each item, and the items `per_second`."""


def enqueues(function: str, count: int) -> Case:
    """Measures the calls of a producer."""
    return lambda setup: setup.produce(function, setup.scaled(count), warm_up=_WARM_UP_CALLS)


def runs(worker: Sequence[str], function: str, count: int) -> Case:
    """Measures a worker and its child processes while they drain a full queue."""

    def measure(setup: Setup) -> Figures:
        jobs = setup.scaled(count)
        with setup.start(worker) as process:
            setup.produce(function, _WARM_UP_JOBS)
            setup.wait_for(_WARM_UP_JOBS, process)
            return _drain(setup, process, function, calls=jobs, completed=jobs, items=jobs)

    return measure


def child_calls(worker: Sequence[str], function: str, count: int, *, parents: int = 1) -> Case:
    """Measures a worker while each parent job runs `count` children."""

    def measure(setup: Setup) -> Figures:
        calls = min(parents, setup.scaled(parents))
        with setup.start(worker) as process:
            setup.produce("native:enqueue_20_calls", 1)
            setup.wait_for(21, process)
            return _drain(setup, process, function, calls=calls, completed=calls * (count + 1), items=calls * count)

    return measure


def _drain(setup: Setup, worker: Process, function: str, *, calls: int, completed: int, items: int) -> Figures:
    with Client(setup.bench.url) as client:
        for queue in setup.queues:
            client.pause(queue)
        setup.produce(function, calls)
        completed += setup.count_completed()
        meter = Meter(setup.bench, list_process_tree(worker.pid))
        for queue in setup.queues:
            client.resume(queue)
    setup.wait_for(completed, worker)
    return meter.stop(items)


def starts(worker: Sequence[str], function: str) -> Case:
    """Measures a worker from the start of its process until it has run a waiting job."""

    def measure(setup: Setup) -> Figures:
        setup.produce(function, 1)
        meter = Meter(setup.bench)
        with setup.start(worker) as process:
            process.wait_for_output("first job")
            return meter.stop(1) | {"python_us": sum(map(read_cpu_s, list_process_tree(process.pid))) * 1e6}

    return measure


def waits_over_http(worker: Sequence[str], call: Callable[[httpx.Client], None], count: int) -> Case:
    """Measures a server and a worker while one caller waits for each job. The caller's CPU time does not count."""

    def measure(setup: Setup) -> Figures:
        calls = setup.scaled(count)
        with (
            setup.start(worker) as process,
            serving(setup.bench, checkout=setup.checkout) as served,
            served.server.client(served.headers) as http,
        ):
            await_worker(process)
            for _ in range(_WARM_UP_CALLS):
                call(http)
            meter = Meter(setup.bench, [process.pid, served.server.process.pid])
            for _ in range(calls):
                call(http)
            return meter.stop(calls)

    return measure


def waits_in_python(worker: Sequence[str], function: str, count: int) -> Case:
    """Measures a worker and a producer that waits for each result."""

    def measure(setup: Setup) -> Figures:
        calls = setup.scaled(count)
        with setup.start(worker) as process:
            setup.produce(function, _WARM_UP_CALLS)
            before_s = read_cpu_s(process.pid)
            figures = setup.produce(function, calls, warm_up=_WARM_UP_CALLS)
            figures["python_us"] += (read_cpu_s(process.pid) - before_s) / (_WARM_UP_CALLS + calls) * 1e6
            return figures

    return measure


def with_env(case: Case, **env: str) -> Case:
    """Adds environment variables to the processes of a case."""
    return lambda setup: case(replace(setup, env={**setup.env, **env}))


def with_three_queues(case: Case) -> Case:
    """Spreads the tasks of the application `queues` over three queues."""
    return lambda setup: case(replace(setup, queues=(QUEUE, "second", "third")))


def with_postgres(case: Case) -> Case:
    """Runs a case with a new Postgres that waits for the disk. Its CPU time does not count."""

    def measure(setup: Setup) -> Figures:
        with closing(PostgresServer(fsync=True)) as postgres:
            return with_env(case, BENCH_DATABASE=postgres.dsn())(setup)

    return measure


def after_worker(worker: Sequence[str], case: Case) -> Case:
    """Lets a worker publish its tasks first."""

    def measure(setup: Setup) -> Figures:
        with setup.start(worker) as process:
            await_worker(process)
            Children(setup.bench, [process]).stop()
        return case(setup)

    return measure


def with_replica(case: Case) -> Case:
    """Runs a case on a primary with one replica. The replica's CPU time does not count."""

    def measure(setup: Setup) -> Figures:
        with bench_server(setup.server) as primary, bench_server(setup.server) as replica:
            primary.raw.config_set("repl-diskless-sync-delay", 0)
            replica.raw.replicaof("127.0.0.1", primary.raw.get_connection_kwargs()["port"])
            primary.raw.set("replicated", 1)
            wait_until(lambda: int(primary.raw.execute_command("WAIT", 1, 100)), 1, description="replicas answer")
            return case(replace(setup, bench=primary))

    return measure
