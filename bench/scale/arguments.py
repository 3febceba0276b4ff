"""Measures the search in arguments, and the page Jobs: `python -m bench.scale.arguments [--before CHECKOUT]`."""

import re
import time
from contextlib import ExitStack, closing
from pathlib import Path
from statistics import median
from typing import Any

import click

from bench.harness.measuring import Meter, percentile
from bench.harness.server import Bench, bench_server
from bench.scale.requests import api_client, console_client
from bench.scale.waits import Run
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.model import limits
from leaseforge.model.validation import new_job
from leaseforge.store.sync_store import connect_sync
from tests.support.leaseforge_processes import ServerProcess, start_api_server

QUEUES = 10
PAGE_REQUESTS = 400


def fill(bench: Bench, jobs: int) -> None:
    """Enqueues jobs without search fields. One in 100 has a payload of 1 MiB."""
    large = {"report": "x" * (limits.MAX_PAYLOAD_BYTES - 20)}
    with connect_sync(bench.url, retry_s=60) as store:
        for start in range(0, jobs, 100):
            small = [
                {"customer": f"c-{number}", "to": f"user{number}@example.com", "api_key": "s3cret", "items": [1, 2, 3]}
                for number in range(start + 1, start + 100)
            ]
            queue = f"queue-{start // 100 % QUEUES}"
            store.run(enqueue_jobs([new_job("notify", payload, queue=queue) for payload in (large, *small)]))


def measure_search(bench: Bench, server: ServerProcess, text: str) -> str:
    """Follows a search to its end."""
    bench.raw.config_set("slowlog-log-slower-than", 200)
    bench.raw.config_set("slowlog-max-len", 100_000)
    bench.raw.slowlog_reset()
    pages: list[dict[str, Any]] = []
    runs, memory_mib = [], _peak_memory_mib(server)
    with closing(api_client(server)) as client:
        while not pages or pages[-1]["next"]:
            meter, cursor = Meter(bench, [server.process.pid]), {"cursor": pages[-1]["next"]} if pages else {}
            pages.append(client.get("/api/jobs", params={"arguments": text, **cursor}).raise_for_status().json())
            runs.append(meter.stop(1))
    slow: Any = bench.raw.slowlog_get(100_000)
    calls_ms = [entry["duration"] / 1000 for entry in slow] or [0]
    found, searched, skipped = (
        sum(len(page["items"]) for page in pages),
        *(sum(page[name] for page in pages) for name in ("searched", "skipped")),
    )
    seconds, python_us, redis_us = (median(run[key] for run in runs) for key in ("seconds", "python_us", "redis_us"))
    return (
        f"{text}: {found} found, {searched:,} searched, {skipped:,} skipped in {len(pages)} requests\n"
        f"  median request: {seconds:.2f} s; CPU: server {python_us / 1e6:.2f} s, Redis {redis_us / 1e6:.2f} s\n"
        f"  Redis calls over 0.2 ms: median {median(calls_ms):.1f} ms, longest {max(calls_ms):.1f} ms\n"
        f"  peak memory of the server: {memory_mib:.0f} MiB before, {_peak_memory_mib(server):.0f} MiB after"
    )


def _peak_memory_mib(server: ServerProcess) -> float:
    status = Path(f"/proc/{server.process.pid}/status").read_text(encoding="utf-8")
    return int(re.findall(r"VmHWM:\s+(\d+)", status)[0]) / 1024


def measure_page(bench: Bench, servers: dict[str, ServerProcess]) -> None:
    """Requests Jobs from the servers in turn, so that the load of the machine affects them alike."""
    with ExitStack() as stack:
        clients = {name: stack.enter_context(closing(console_client(server))) for name, server in servers.items()}
        for client in clients.values():
            client.get("/console/jobs").raise_for_status()
        meters = {name: Meter(bench, [server.process.pid]) for name, server in servers.items()}
        times: dict[str, list[float]] = {name: [] for name in servers}
        for _ in range(PAGE_REQUESTS):
            for name, client in clients.items():
                started = time.perf_counter()
                client.get("/console/jobs").raise_for_status()
                times[name].append((time.perf_counter() - started) * 1000)
    for name, each in times.items():
        cpu_ms = meters[name].stop(PAGE_REQUESTS)["python_us"] / 1000
        click.echo(f"Jobs {name}: p50 {median(each):.1f} ms, p95 {percentile(each, 95):.1f} ms, CPU {cpu_ms:.1f} ms")


@click.command()
@click.option("--jobs", type=click.IntRange(100), default=100_000, show_default=True)
@click.option("--before", type=click.Path(exists=True, path_type=Path), help="A checkout to compare Jobs with.")
def main(jobs: int, before: Path | None) -> None:
    """Search for one job and for a masked value. Needs Linux, and 1.5 GiB of memory for 100,000 jobs."""
    with bench_server() as bench, ExitStack() as stack:
        fill(bench, jobs)
        checkouts = {"now": None} | ({"before": before} if before else {})
        servers = {
            name: start_api_server(stack.enter_context(Run(bench, checkout, 1).processes()), bench.url)
            for name, checkout in checkouts.items()
        }
        measure_page(bench, servers)
        for text in (f"c-{jobs - 1}", "s3cret"):
            click.echo(measure_search(bench, servers["now"], text))


if __name__ == "__main__":
    main()
