"""Compares drains with the journal off and on: `python -m bench.tools.journal [--jobs N] [--rounds N]`.

While it is on, a thread reads the changed jobs as the journal's writer does, but writes nothing to Postgres.
"""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from statistics import median

import click

from bench.harness.server import QUEUE, Bench, bench_server
from bench.workloads.drains import WorkerDrain
from leaseforge import Client
from leaseforge.core.transitions.actions.journal_setting import enable_journal
from leaseforge.features.journal.changes import read_changes, read_records, trim_changes

_PAUSE_S = 0.05
_IDS = 5000


@contextmanager
def journal_reader(bench: Bench) -> Iterator[None]:
    """Turns the journal on and reads all changes during the block."""
    stopping = threading.Event()

    def read() -> None:
        cursor = ""
        with Client(bench.url) as client:
            while not stopping.is_set():
                changes = client.run(read_changes(QUEUE, cursor, limit=_IDS))
                ids = changes.ids
                while ids:
                    ids = ids[len(client.run(read_records(QUEUE, ids))) :]
                if changes.cursor == cursor:
                    stopping.wait(_PAUSE_S)
                else:
                    cursor = changes.cursor
                    client.run(trim_changes(QUEUE, cursor))

    with Client(bench.url) as client:
        client.run(enable_journal(max_entries=1_000_000, when_full="refuse"))
    reader = threading.Thread(target=read)
    reader.start()
    try:
        yield
    finally:
        stopping.set()
        reader.join()


@click.command()
@click.option("--jobs", default=10_000, show_default=True)
@click.option("--rounds", default=5, show_default=True)
def main(jobs: int, rounds: int) -> None:
    """Print the jobs per second of both, and their ratio."""
    off: list[float] = []
    on: list[float] = []
    with bench_server() as bench:
        for _ in range(rounds):
            bench.raw.flushdb()
            off.append(WorkerDrain()(bench, jobs)["per_second"])
            bench.raw.flushdb()
            with journal_reader(bench):
                on.append(WorkerDrain()(bench, jobs)["per_second"])
    print(f"off {median(off):,.0f}/s, on {median(on):,.0f}/s, ratio {median(on) / median(off):.2f}")


if __name__ == "__main__":
    main()
