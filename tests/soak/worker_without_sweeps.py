"""A worker that never sweeps its queues, so that only wake-up tokens can wake it.

`python -m tests.soak.worker_without_sweeps URL QUEUES SLOTS FIFO`: its task writes a byte to the FIFO when it starts.
"""

import asyncio
import os
import sys
from unittest.mock import patch

from leaseforge import Context, task
from leaseforge.common.config import read_settings
from leaseforge.tasks.registry import Registry
from leaseforge_worker.loops.sweeper import QueueSweeper
from leaseforge_worker.main import run_worker
from leaseforge_worker.settings import WorkerSettings


async def sweep_nothing(sweeper: QueueSweeper) -> None:
    """Reports a working loop, so that the worker stays healthy."""
    while True:
        sweeper._beat()
        await asyncio.sleep(0.5)


def main(url: str, queues: str, slots: str, fifo: str) -> int:
    started = os.open(fifo, os.O_WRONLY)

    @task
    async def report_start(ctx: Context, payload: float) -> None:
        os.write(started, b".")
        if payload:
            await asyncio.sleep(payload)

    settings = {
        "LEASEFORGE_REDIS_URL": url,
        "LEASEFORGE_WORKER_QUEUES": queues,
        "LEASEFORGE_WORKER_CONCURRENCY": slots,
        "LEASEFORGE_METRICS_ADDR": "off",
    }
    with patch.object(QueueSweeper, "run", sweep_nothing):
        return run_worker(read_settings(WorkerSettings, settings), Registry([report_start]))


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
