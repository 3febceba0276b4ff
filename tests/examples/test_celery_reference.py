"""The application of reference/celery.md does what its comments say, on a worker with child processes."""

import sys

import pytest

from leaseforge import Client
from tests.support import eventually_sync
from tests.support.docs import save_file, sources

pytestmark = pytest.mark.slow


@pytest.fixture
def start(processes, redis_url, tmp_path):
    """Starts Python in a folder with the page's module."""
    for source in sources("reference/celery.md", "python"):
        save_file(source, tmp_path)
    env = {"LEASEFORGE_REDIS_URL": redis_url, "LEASEFORGE_METRICS_ADDR": "off"}
    return lambda *arguments: processes([sys.executable, *arguments], cwd=tmp_path, env=env)


def call(start, code):
    producer = start("-c", f"from shop import *; {code}")
    assert producer.wait(within_s=90) == 0, producer.output()
    return producer.output()


def test_job_has_the_key_and_the_cost_of_its_task(start, redis_url):
    call(start, "translate.delay('acme', 'Hello')")

    with Client(redis_url) as client:
        assert [(job.key, job.key_limit, job.cost) for job in client.jobs("")] == [("acme", 2, 5)]


def test_task_cleans_up_at_its_hard_limit(start, redis_url):
    call(start, "export.delay()")

    start("-m", "leaseforge_cli", "worker", "shop").wait_for_output("cleaned up")

    with Client(redis_url) as client:
        [job] = eventually_sync(lambda: list(client.jobs("state:dead")))
    assert job.error.kind == "timeout"


def test_only_the_retry_in_another_queue_is_a_new_job(start, redis_url):
    start("-m", "leaseforge_cli", "worker", "shop", "--queues", "celery,slow")

    printed = call(start, "print(fetch.delay(1).get(timeout=60))")

    assert printed.split() == ["3"]
    with Client(redis_url) as client:
        assert {job.queue: job.attempts for job in client.jobs("")} == {"celery": 2, "slow": 1}
