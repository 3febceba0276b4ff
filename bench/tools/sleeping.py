"""Measures the memory of jobs that sleep at a step, and the load of an idle worker with and without them.

`python -m bench.tools.sleeping [--jobs N] [--seconds N]`.
"""

import time

import click

from bench.harness.measuring import Meter
from bench.harness.processes import workers
from bench.harness.server import QUEUE, Bench, WorkloadFailed, bench_server
from bench.workloads.filling import fill
from leaseforge import Client, JobState
from leaseforge.core.transitions.claim.exchange import exchange_call
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.core.transitions.steps.calls import save_step_call
from leaseforge.model.limits import CHUNK
from leaseforge.model.steps import DEFAULT_WAIT_MS, StepKind, Wait
from leaseforge.store.call import Pipeline, Plan

MAX_BYTES = 1500
_RESULT = b'"' + b"x" * 98 + b'"'
_SLEEP = Wait(StepKind.SLEEP, "before review", DEFAULT_WAIT_MS)


def put_to_sleep(jobs: int) -> Plan[None]:
    """Makes a worker's calls: each job stores one result of 100 bytes, and then sleeps for 30 days."""
    settlements: list[Settlement] = []
    for number in range(1, jobs // CHUNK + 3):
        call = exchange_call(QUEUE, run_id="bench", number=number, lease_ms=60_000, want=CHUNK, settlements=settlements)
        claimed = (yield from call).claimed
        yield from Pipeline(
            [save_step_call(QUEUE, job.id, job.token, "charge", _RESULT, duration_ms=1) for job in claimed]
        )
        settlements = [Settlement(job.id, job.token, Outcome.SUSPEND, wait=_SLEEP) for job in claimed]


def print_idle_load(bench: Bench, label: str, seconds: int) -> None:
    """Prints the CPU time and the commands of Redis and of one worker that has nothing to do."""
    with workers(bench) as children:
        meter = Meter(bench, children.pids)
        time.sleep(seconds)
        load = meter.stop(seconds)
    print(
        f"idle {label}: Redis {load['redis_us'] / 10_000:.2f} % of a core, "
        f"worker {load['python_us'] / 10_000:.2f} %, {load['commands']:.0f} commands/s"
    )


@click.command()
@click.option("--jobs", default=100_000, show_default=True)
@click.option("--seconds", default=10, show_default=True, help="length of each idle measurement")
def main(jobs: int, seconds: int) -> None:
    """Measure what sleeping jobs cost."""
    with bench_server() as bench, Client(bench.url) as client:
        print_idle_load(bench, "without jobs", seconds)
        before = int(bench.raw.info("memory")["used_memory"])
        fill(bench, "nothing", jobs)
        client.run(put_to_sleep(jobs))
        size = (int(bench.raw.info("memory")["used_memory"]) - before) / jobs
        print_idle_load(bench, f"with {jobs:,} sleeping jobs", seconds)
        if (sleeping := client.queue(QUEUE).counts[JobState.SCHEDULED]) != jobs:
            raise WorkloadFailed(f"{jobs:,} jobs should sleep, not {sleeping:,}")
    print(f"{size:,.0f} bytes for each job; the goal of {MAX_BYTES:,} {'holds' if size < MAX_BYTES else 'is MISSED'}")


if __name__ == "__main__":
    main()
