"""The application of for_celery.py on `leaseforge.celery`."""

import os

from bench.peers.apps import common
from leaseforge.celery import Celery

app = Celery("bench", broker=common.URL, backend=common.URL)
app.conf.worker_pool = "prefork" if os.environ["BENCH_POOL"] == "processes" else "threads"
send = app.task(common.work, ignore_result=True).delay
