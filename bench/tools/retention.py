"""Checks that finished jobs are trimmed fast enough during a drain.

`python -m bench.tools.retention [--jobs N] [--processes N]`.

The documented limit is 10,000 jobs plus those of the last 10 s.
"""

import time
from collections import deque

import click

from bench.harness.processes import workers
from bench.harness.server import QUEUE, Bench, WorkloadFailed, bench_server
from bench.workloads.filling import fill
from leaseforge import Client
from leaseforge.model import limits
from leaseforge.model.keys import queue_key

RECENT_S = 10.0
_POLL_INTERVAL_S = 0.1
_TIMEOUT_S = 120.0


def watch(bench: Bench, jobs: int, *, processes: int) -> None:
    """Drains the jobs and prints how many are kept, until trimming has reached the limit."""
    fill(bench, "nothing", jobs, paused=True)
    with Client(bench.url) as client, workers(bench, processes=processes):
        client.resume(QUEUE)
        started = time.monotonic()
        drained_s = 0.0
        history: deque[tuple[float, int]] = deque([(0.0, 0)])
        """Time and number of completed jobs, for the last 10 s."""
        highest = (0.0, 0, 0)
        while True:
            now, completed = time.monotonic() - started, bench.count("completed")
            kept = int(bench.raw.zcard(queue_key(QUEUE, "completed")))
            history.append((now, completed))
            while history[1][0] <= now - RECENT_S:
                history.popleft()
            bound = limits.KEEP_ENDED + completed - history[0][1]
            highest = max(highest, (kept / bound, kept, bound))
            if completed == jobs and not drained_s:
                drained_s = now
                print(f"drained {jobs:,} jobs in {now:.1f} s, {jobs / now:,.0f}/s; {kept:,} kept, bound {bound:,}")
            if drained_s and kept <= limits.KEEP_ENDED:
                break
            if drained_s and now - drained_s > _TIMEOUT_S:
                raise WorkloadFailed(f"{kept:,} jobs are still kept {_TIMEOUT_S:g} s after the drain")
            time.sleep(_POLL_INTERVAL_S)
    print(f"most kept: {highest[1]:,}, {highest[0]:.2f} times the bound of {highest[2]:,}")
    print(f"{limits.KEEP_ENDED:,} kept {now - drained_s:.1f} s after the drain")


@click.command()
@click.option("--jobs", default=400_000, show_default=True)
@click.option("--processes", default=1, show_default=True)
def main(jobs: int, processes: int) -> None:
    """Check that trimming keeps up with a drain."""
    with bench_server() as bench:
        watch(bench, jobs, processes=processes)


if __name__ == "__main__":
    main()
