"""Huey. It stores only results that are not None."""

from huey import RedisHuey

from bench.peers.apps import common
from bench.peers.programs.protocol import Payload

huey = RedisHuey("bench", url=common.URL)
send = huey.task()(common.work)
_answer = huey.task()(common.answer)


def call(payload: Payload) -> object:
    """Enqueues a job and returns its result."""
    return _answer(payload).get(blocking=True)
