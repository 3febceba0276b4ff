"""Measures where users wait: `python -m bench.scale.waits [--before CHECKOUT] [--scale 0.1]`."""

import json
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import Any

import click
import grpc
import httpx

from bench.harness.measuring import Meter, wait_until
from bench.harness.processes import checkout_environment, process_group
from bench.harness.server import Bench, bench_server
from bench.scale import waits_client
from bench.scale.population import Population, populate
from bench.scale.requests import CONSOLE, api_client, console_client, measure
from leaseforge import Client
from leaseforge.features.embedded.binary import BUNDLED, ON_PATH
from leaseforge.features.journal.changes import journal_state
from leaseforge.model.keys import system_key
from leaseforge_api.grpc.queue_pb2 import GetJobRequest
from leaseforge_api.grpc.queue_pb2_grpc import QueueServiceStub
from tests.engine.features.journal.postgres import PostgresServer
from tests.support.leaseforge_processes import LEASEFORGE, ROOT, start_api_server, start_gateway, start_worker
from tests.support.live_queue import LiveQueue
from tests.support.processes import StartProcess

Rows = dict[str, str]
PAGE_GOAL_MS = 200


@dataclass(frozen=True, slots=True)
class Run:
    """A Redis server, and the checkout whose code is measured on it. None is this checkout."""

    bench: Bench
    checkout: Path | None
    scale: float

    def scaled(self, size: int) -> int:
        """Returns a size at this scale."""
        return max(2, round(size * self.scale))

    @contextmanager
    def processes(self) -> Iterator[StartProcess]:
        """Starts processes with the code of the checkout."""
        with process_group(self.bench) as start:

            def start_in_checkout(argv: Sequence[Any], *, env: Mapping[str, str] | None = None, **options: Any) -> Any:
                return start(argv, env={**(env or {}), **checkout_environment(self.checkout)}, **options)

            yield start_in_checkout

    def call(self, *argv: str, **settings: str) -> str:
        """Runs a program with the code of the checkout, and returns its output."""
        env = {**os.environ, **settings, **checkout_environment(self.checkout)}
        return subprocess.check_output(argv, env=env, cwd=ROOT, text=True)

    def call_client(self, *arguments: str) -> Any:
        """Runs waits_client.py."""
        return json.loads(self.call(sys.executable, "-m", waits_client.__name__, self.bench.url, *arguments))

    def add_queues(self, numbers: range) -> list[str]:
        """Creates queues with one job each, and returns the ids."""
        with Client(self.bench.url) as client:
            return [client.enqueue("work", queue=f"queue-{number:03}").id for number in numbers]


def measure_results(run: Run) -> Rows:
    """The time from the end of a job until its waiter knows."""
    url = run.bench.url
    with run.processes() as start, Client(url) as client:
        start_worker(start, url, waits_client.__name__, "--queues", waits_client.QUEUE)
        late = run.call_client()
        server, gateway = start_api_server(start, url), start_gateway(start, url)
        token = server.login()

        def follow(read_to_end: Callable[[str], object]) -> float:
            job = client.enqueue(waits_client.nap, 0.2)
            read_to_end(job.id)
            returned_at = time.time()
            return waits_client.late_ms(client.job(job), returned_at)

        with closing(server.client(token)) as http, grpc.insecure_channel(gateway.address) as channel:
            watch, metadata = QueueServiceStub(channel).WatchJob, (("authorization", token["Authorization"]),)
            streams: dict[str, Callable[[str], object]] = {
                "gRPC `WatchJob`": lambda job_id: list(watch(GetJobRequest(id=job_id), metadata=metadata)),
                "HTTP job stream": lambda job_id: http.get(f"/api/events?job={job_id}").raise_for_status(),
            }
            late |= {f"{name}, task of 0.2 s": median(follow(read) for _ in range(5)) for name, read in streams.items()}
    return {f"{name}: ms after the end": f"{ms:,.1f}" for name, ms in late.items()}


def measure_look_ups(run: Run) -> Rows:
    """Reading and retrying a job by its id alone."""
    queues = run.scaled(999)
    [job_id] = run.add_queues(range(1))
    one_ms = run.call_client(job_id)
    run.add_queues(range(1, queues))
    many_ms = run.call_client(job_id)
    calls = []
    with (
        run.processes() as start,
        LiveQueue(run.bench.url, "queue-000") as queue,
        closing(api_client(start_api_server(start, run.bench.url))) as http,
    ):
        for _ in range(25):
            queue.kill(job_id)
            meter = Meter(run.bench)
            http.post(f"/api/jobs/{job_id}/retry").raise_for_status()
            calls.append(meter.stop(1)["scripts"])
    return {
        "job by id, 1 queue: ms": f"{one_ms:.2f}",
        f"job by id, {queues} queues: ms": f"{many_ms:.2f} ({many_ms / one_ms:.1f} times)",
        # The server's background loops add calls to some requests.
        f"retry over HTTP, {queues} queues: script calls": f"{min(calls):,.0f}",
    }


def measure_installation(run: Run) -> Rows:
    """The console and a search in a large installation. Each checkout finds it as no server has seen it."""
    bench, population = run.bench, Population(run.scaled(1_000_000), run.scaled(200), run.scaled(500))
    if not bench.raw.dbsize():
        with Client(bench.url, timeout=60) as client:
            populate(client.store, bench.raw, population)
    for pattern in (system_key("leader:*"), system_key("incidents:*"), "lf:*:index:type:*"):
        for key in bench.raw.scan_iter(pattern, count=100_000):
            bench.raw.delete(key)
    with run.processes() as start:
        server = start_api_server(start, bench.url)
        with closing(console_client(server)) as console, closing(api_client(server)) as api:
            first = console.get("/console").raise_for_status()
            searches = [api.get("/api/jobs?type=rare&limit=50").raise_for_status() for _ in range(6)]
        pages = measure(bench, server, CONSOLE, population)
    slowest, found = max(pages, key=lambda page: page.first[1]), searches[0].json()
    too_slow = [page for page in pages if page.first[1] > PAGE_GOAL_MS]
    console_name = f"console, {population.jobs:,} jobs, {population.queues} queues, {population.workers} workers"
    return {
        f"{console_name}: first request, ms": f"{_ms(first):,.0f}",
        "the same: highest p95 of a page, ms": f"{slowest.first[1]:,.0f} (`{slowest.path}`)",
        f"the same: pages with a p95 over {PAGE_GOAL_MS} ms": f"{len(too_slow)} of {len(pages)}",
        "rare type: jobs on the first page of 50, count": f"{len(found['items'])}, {found['total'] or 'none'}",
        "rare type: first search, later ones, ms": f"{_ms(searches[0]):,.0f}, {median(map(_ms, searches[1:])):,.0f}",
    }


def _ms(response: httpx.Response) -> float:
    return response.elapsed.total_seconds() * 1000


def measure_journal(run: Run) -> Rows:
    """The CPU time of Redis while `leaseforge journal run` has nothing to copy."""
    queues = run.scaled(1000)
    run.add_queues(range(queues))
    with closing(PostgresServer()) as postgres, run.processes() as start, Client(run.bench.url) as client:
        env = {"LEASEFORGE_REDIS_URL": run.bench.url, "LEASEFORGE_PG_DSN": postgres.dsn()}
        for command in ("migrate", "enable"):
            run.call(*LEASEFORGE, "journal", command, **env)
        writer = start([*LEASEFORGE, "journal", "run"], cwd=ROOT, env=env | {"LEASEFORGE_METRICS_ADDR": "off"})

        def count_copied() -> int:
            time.sleep(0.5)
            return sum(bool(queue.copied) and not queue.waiting for queue in client.run(journal_state()).queues)

        wait_until(count_copied, queues, description="queues are copied", check=writer.check_running)
        time.sleep(run.scaled(15))  # the writer next compares the dead jobs of each new queue, once
        meter = Meter(run.bench)
        time.sleep(max(run.scaled(21), 5))
        used = meter.stop(1)
    return {f"idle journal, {queues:,} queues: % of a Redis core": f"{used['redis_us'] / used['seconds'] / 1e4:.2f}"}


PARTS = {
    "results": measure_results,
    "look-ups": measure_look_ups,
    "installation": measure_installation,
    "journal": measure_journal,
}


@click.command(context_settings={"show_default": True})
@click.option(
    "--before",
    type=click.Path(exists=True, file_okay=False, resolve_path=True, path_type=Path),
    help="Another checkout of Leaseforge to compare with.",
)
@click.option("--scale", type=click.FloatRange(0.001, 1), default=1.0, help="Multiplies jobs, queues and workers.")
@click.option("--only", type=click.Choice(list(PARTS)), multiple=True, help="Run only this part. Can be repeated.")
@click.option("--server", type=click.Choice([BUNDLED, *ON_PATH]), help="Redis server program.")
def main(before: Path | None, scale: float, only: tuple[str, ...], server: str | None) -> None:
    """Measure results, look-ups, the console, search and the idle journal, and print a Markdown table.

    Takes about 2 GiB of memory. The journal needs Postgres.
    """
    checkouts = {"before": before, "now": None} if before else {"now": None}
    table: dict[str, list[str]] = {}
    for part in only or PARTS:
        with bench_server(server) as bench:
            for name, checkout in checkouts.items():
                click.echo(f"{part}, {name}: {bench.name}, load {os.getloadavg()[0]:.1f}", err=True)
                if part != "installation":  # filling takes a minute, so both checkouts share the jobs
                    bench.raw.flushdb()
                for row, value in PARTS[part](Run(bench, checkout, scale)).items():
                    table.setdefault(row, []).append(value)
    click.echo()
    for cells in (["", *checkouts], ["---"] * (1 + len(checkouts)), *([row, *each] for row, each in table.items())):
        click.echo(f"| {' | '.join(cells)} |")


if __name__ == "__main__":
    main()
