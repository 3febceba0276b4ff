"""The task of adapter.py in Celery. No worker runs it."""

from functools import partial

from celery import Celery

from bench.features.apps.common import ROWS, URL

app = Celery("bench", broker=URL)


def empty(rows: object = None) -> None:
    """Does nothing."""


enqueue_rows = partial(app.task(empty).delay, ROWS)
