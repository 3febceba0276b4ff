"""Measures the time from `emit` to many readers: `python -m bench.tools.stream_readers [--jobs N] [--readers N]`."""

import asyncio
import time
from collections.abc import AsyncIterator, Callable
from contextlib import closing
from functools import partial

import click
import msgspec
import uvloop

from bench.harness.measuring import percentile
from bench.harness.processes import process_group
from bench.harness.server import QUEUE, Bench, WorkloadFailed, bench_server
from bench.workloads.http import RunningServer, serving
from leaseforge import AsyncClient, current_context, task
from tests.support.leaseforge_processes import ADMIN, start_worker

_VALUES, _PER_SECOND = 500, 50
_START_DELAY_S = 5
"""The readers connect meanwhile."""

type Read = Callable[[str], AsyncIterator[float]]


@task(queue=QUEUE)
async def tell_time() -> None:
    """Emits the current time at a steady rate."""
    started = time.monotonic()
    for number in range(_VALUES):
        await asyncio.sleep(started + number / _PER_SECOND - time.monotonic())
        current_context().emit(time.time())


async def read_in_python(client: AsyncClient, job_id: str) -> AsyncIterator[float]:
    """Yields the values of a job."""
    async for event in client.stream(job_id):
        if event.kind == "value":
            yield event.value


async def read_over_http(served: RunningServer, job_id: str) -> AsyncIterator[float]:
    """Yields the values of a job. An HTTP library would need more CPU time than the server."""
    reader, writer = await asyncio.open_connection("127.0.0.1", served.server.port)
    headers = "".join(f"{name}: {value}\r\n" for name, value in served.headers.items())
    request = f"GET /api/jobs/{job_id}/stream HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n{headers}\r\n"
    with closing(writer):
        writer.write(request.encode())
        async for line in reader:
            if line == b"event: value\n":
                yield msgspec.json.decode((await reader.readline()).removeprefix(b"data:"))["value"]


async def measure(client: AsyncClient, read: Read, jobs: int, readers: int) -> str:
    """Returns the cells of one row."""
    waits_ms: list[float] = []

    async def follow(job_id: str) -> None:
        async for emitted_at in read(job_id):
            waits_ms.append((time.time() - emitted_at) * 1000)  # noqa: PERF401 -- all readers share the list

    delayed = tell_time.using(delay=_START_DELAY_S, created_by=ADMIN)
    refs = await client.enqueue_many([delayed.job() for _ in range(jobs)])
    await asyncio.gather(*(follow(refs[number % jobs].id) for number in range(readers)))
    if len(waits_ms) != readers * _VALUES:
        raise WorkloadFailed(f"the readers got {len(waits_ms):,} of {readers * _VALUES:,} values")
    return f"{percentile(waits_ms, 50):,.0f} ms | {percentile(waits_ms, 99):,.0f} ms"


async def print_table(bench: Bench, jobs: int, readers: int) -> None:
    """Measures both kinds of readers, one after the other."""
    click.echo("| readers | median | 99 % |\n|---|---|---|")
    async with AsyncClient(bench.url) as client:
        click.echo(f"| `AsyncClient` | {await measure(client, partial(read_in_python, client), jobs, readers)} |")
        with serving(bench) as served:
            click.echo(f"| HTTP | {await measure(client, partial(read_over_http, served), jobs, readers)} |")


@click.command()
@click.option("--jobs", type=click.IntRange(1, 1000), default=200, show_default=True)
@click.option("--readers", type=click.IntRange(1, 1000), default=1000, show_default=True)
@click.option("--server", help="Server program, such as redis-server. The default is that of `leaseforge dev`.")
def main(jobs: int, readers: int, server: str | None) -> None:
    """Measure how soon readers get the values of streams."""
    with bench_server(server) as bench, process_group(bench) as start:
        start_worker(start, bench.url, "bench.tools.stream_readers", "--concurrency", str(jobs))
        uvloop.run(print_table(bench, jobs, readers))


if __name__ == "__main__":
    main()
