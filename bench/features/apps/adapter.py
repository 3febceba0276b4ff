"""Tasks of `leaseforge.celery`."""

import os
from functools import partial

from bench.features.apps.common import QUEUE, ROWS, URL
from leaseforge.celery import Celery

app = Celery("bench", broker=URL)
app.conf.update(task_default_queue=QUEUE, worker_pool=os.environ.get("BENCH_POOL", "threads"))


@app.task
def empty(rows: object = None) -> None:
    """Does nothing."""


enqueue_empty, enqueue_rows = empty.delay, partial(empty.delay, ROWS)
