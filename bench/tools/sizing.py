"""Measures the costs that the page on sizing lists. `python -m bench.tools.sizing` needs redis-server and Postgres."""

import asyncio
import socket
import time
import uuid
from collections.abc import Iterable
from contextlib import closing
from typing import Any

import asyncpg
import click

from bench.harness.measuring import count_requests, wait_until
from bench.harness.processes import process_group
from bench.harness.server import QUEUE, Bench, bench_server
from leaseforge import Client, NewJob, named_job
from leaseforge.core.transitions.actions.journal_setting import enable_journal
from leaseforge.core.transitions.enqueue.calls import register_queue
from leaseforge.features.journal.lag import read_journal_lag
from leaseforge.features.journal.migrate import migrate
from tests.engine.features.journal.postgres import PostgresServer
from tests.support.leaseforge_processes import start_api_server, start_worker

_JOBS = 10_000
_DEAD_JOBS = 200
_IDLE_S = 60
_PAYLOAD = {"x" * 94: 1}
"""100 bytes."""


@click.command()
def main() -> None:
    """Print bytes for each job, and commands for each day."""
    with bench_server("redis-server") as bench, process_group(bench) as start, Client(bench.url, timeout=60) as client:
        plain = _measure_waiting(bench, client, (named_job("nothing", _PAYLOAD) for _ in range(_JOBS)))
        keyed = (named_job("nothing", _PAYLOAD, idempotency_key=str(uuid.uuid4())) for _ in range(_JOBS))
        click.echo(f"idempotency key: {_measure_waiting(bench, client, keyed) - plain:,.0f} bytes")

        start_worker(start, bench.url, "bench.tasks", "tests.faults.outage_tasks", "--queues", QUEUE)
        click.echo(f"idle worker: {_count_idle(bench)}")
        with socket.socket() as refusing:
            refusing.bind(("127.0.0.1", 0))
            for task, payload in {"fails": {}, "charge": {"port": refusing.getsockname()[1]}}.items():
                click.echo(f"dead job of {task}: {_measure_dead(bench, client, task, payload)}")

        client.run(register_queue(QUEUE, after_first_job=True))
        server = start_api_server(start, bench.url)
        click.echo(f"idle worker and server: {_count_idle(bench)}")
        server.process.end()

        with closing(PostgresServer()) as postgres:
            asyncio.run(migrate(postgres.dsn()))
            client.run(enable_journal(max_entries=1_000_000, when_full="refuse"))
            start_api_server(start, bench.url, PG_DSN=postgres.dsn())
            client.enqueue_many(named_job("nothing", _PAYLOAD, queue=QUEUE) for _ in range(_JOBS))
            wait_until(lambda: bench.count("completed"), _JOBS, description="jobs are completed")
            wait_until(lambda: -client.run(read_journal_lag()).waiting, 0, description="changes are copied")
            click.echo(f"row of the journal: {asyncio.run(_measure_row(postgres.dsn())):,.0f} bytes")


def _flush(bench: Bench) -> int:
    """Empties Redis, and returns the bytes that this has freed."""
    before: Any = bench.raw.info("memory")
    bench.raw.flushall()
    after: Any = bench.raw.info("memory")
    return int(before["used_memory"] - after["used_memory"])


def _measure_waiting(bench: Bench, client: Client, jobs: Iterable[NewJob[Any]]) -> float:
    client.enqueue_many(jobs)
    return _flush(bench) / _JOBS


def _measure_dead(bench: Bench, client: Client, task: str, payload: object) -> str:
    """Lets jobs fail ten times, first with free memory and then in a full Redis."""
    sizes = []
    for limit in (0, 1):
        client.enqueue_many(named_job(task, payload, queue=QUEUE, max_attempts=10, delay=2) for _ in range(_DEAD_JOBS))
        bench.raw.config_set("maxmemory", limit)
        wait_until(lambda: bench.count("dead"), _DEAD_JOBS, description="jobs are dead")
        bench.raw.config_set("maxmemory", 0)
        sizes.append(_flush(bench) / _DEAD_JOBS)
    return f"{sizes[0]:,.0f} bytes, and {sizes[1]:,.0f} in a full Redis"


def _count_idle(bench: Bench) -> str:
    time.sleep(_IDLE_S / 2)  # until the work of the start is over
    bench.raw.config_resetstat()
    time.sleep(_IDLE_S)
    stats: Any = bench.raw.info("stats")
    sent, run = count_requests(bench.raw).total(), stats["total_commands_processed"]
    return f"{sent * 86_400 / _IDLE_S:,.0f} commands a day, {run * 86_400 / _IDLE_S:,.0f} with those in scripts"


async def _measure_row(dsn: str) -> float:
    """Includes the indexes, and the dead versions of rows that were written twice."""
    connection = await asyncpg.connect(dsn)
    try:
        return float(await connection.fetchval("SELECT pg_total_relation_size('leaseforge.jobs')")) / _JOBS
    finally:
        await connection.close()


if __name__ == "__main__":
    main()
