"""Huey. It stores only results that are not None."""

from huey import PriorityRedisHuey, RedisHuey

from bench.peers.apps import common
from bench.peers.programs.protocol import Payload

_kind = PriorityRedisHuey if common.URGENT_QUEUES else RedisHuey
huey = _kind("bench", url=common.URL, notify_result=True, store_intermediate_errors=False)
send = huey.task()(common.work)
send_urgent = huey.task(priority=10)(common.urgent)
send_second = huey.task(priority=5)(common.second)
_answer = huey.task()(common.answer)


def call(payload: Payload) -> object:
    """Enqueues a job and returns its result."""
    return _answer(payload).get(blocking=True)
