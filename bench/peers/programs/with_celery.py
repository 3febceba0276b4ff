"""Celery with threads and a large prefetch, without results, events and priorities."""

import sys

from celery import Celery

from bench.peers.programs.protocol import Command, fail, serve, succeed

app = Celery("bench", broker=sys.argv[1])
app.conf.update(
    task_ignore_result=True,
    worker_prefetch_multiplier=64,
    worker_disable_rate_limits=True,
    worker_redirect_stdouts=False,
    broker_transport_options={"priority_steps": [0]},
)
tasks = {
    "succeed": app.task(succeed),
    "fail": app.task(fail, autoretry_for=(ValueError,), max_retries=1, default_retry_delay=0),
}


def _enqueue(command: Command) -> None:
    with app.producer_pool.acquire(block=True) as producer:
        for payload in command.payloads():
            tasks[command.task].apply_async((payload,), producer=producer, countdown=command.delay or None)


def _work(command: Command) -> None:
    app.Worker(
        pool="threads",
        concurrency=command.concurrency,
        without_gossip=True,
        without_mingle=True,
        without_heartbeat=True,
        quiet=True,
    ).start()


serve(_enqueue, _work)
