"""The task `first_job` of native.py in Dramatiq."""

import dramatiq
from dramatiq.brokers.redis import RedisBroker

from bench.features.apps.common import URL

dramatiq.set_broker(RedisBroker(url=URL))


def first_job() -> None:
    """Reports its run."""
    print("first job", flush=True)


enqueue_first_job = dramatiq.actor(first_job).send
