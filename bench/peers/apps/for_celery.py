"""Celery. Only `answer` stores its result."""

from celery import Celery

from bench.peers.apps import common
from bench.peers.programs.protocol import Payload

app = Celery("bench", broker=common.URL, backend=common.URL)
send = app.task(common.work, ignore_result=True).delay
_answer = app.task(common.answer)


def call(payload: Payload) -> object:
    """Enqueues a job and returns its result."""
    return _answer.delay(payload).get()
