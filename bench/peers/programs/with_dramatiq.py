"""Dramatiq with threads and its default middleware."""

import sys
from functools import partial

import dramatiq
from dramatiq.brokers.redis import RedisBroker

from bench.peers.programs.protocol import Command, fail, serve, succeed

broker = RedisBroker(url=sys.argv[1])
actor = partial(dramatiq.actor, broker=broker, queue_name="bench", max_retries=1, min_backoff=1, max_backoff=1)
tasks = {"succeed": actor(succeed), "fail": actor(fail)}


def _enqueue(command: Command) -> None:
    delay_ms = int(command.delay * 1000) or None
    for payload in command.payloads():
        tasks[command.task].send_with_options(args=(payload,), delay=delay_ms)


def _work(command: Command) -> None:
    dramatiq.Worker(broker, worker_threads=command.concurrency).start()


serve(_enqueue, _work)
