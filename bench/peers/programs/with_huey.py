"""Huey with threads and without results."""

import sys

from huey import RedisHuey

from bench.peers.programs.protocol import Command, fail, serve, succeed

huey = RedisHuey("bench", results=False, url=sys.argv[1])
tasks = {"succeed": huey.task()(succeed), "fail": huey.task(retries=1)(fail)}


def _enqueue(command: Command) -> None:
    for payload in command.payloads():
        if command.delay:
            tasks[command.task].schedule((payload,), delay=command.delay)
        else:
            tasks[command.task](payload)


def _work(command: Command) -> None:
    huey.create_consumer(workers=command.concurrency, periodic=False, check_worker_health=False).start()


serve(_enqueue, _work)
