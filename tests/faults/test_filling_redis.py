"""Failing jobs and completed jobs do not fill Redis. `-m soak -s` runs them at full size and prints figures."""

import time

import pytest

from leaseforge import Client, JobState
from leaseforge.core.transitions.actions.journal_setting import enable_journal
from leaseforge.features.journal.lag import read_journal_lag
from leaseforge.model.validation import new_job
from tests.cluster.redis_cluster import running_cluster
from tests.engine.features.journal.conftest import dsn, empty_dsn  # noqa: F401
from tests.faults.workers import log_lines
from tests.support.leaseforge_processes import start_api_server, start_worker
from tests.support.ports import free_port
from tests.support.provider import serving
from tests.support.raw_client import raw_client
from tests.support.secure_redis import secure_url, take_refusals
from tests.support.servers import chosen_binary, running_shipped_redis
from tests.support.waiting import eventually_sync

TASKS = "tests.faults.outage_tasks"
MB = 2**20
FULL_SIZE = [pytest.mark.soak, pytest.mark.timeout(3600)]


@pytest.fixture
def shipped_redis(tmp_path):
    with running_shipped_redis(tmp_path) as url:
        yield url
        assert take_refusals() == []


def used_share(raw):
    memory = raw.info("memory")
    return memory["used_memory"] / memory["maxmemory"]


def survive_outage(processes, url, raw, *, jobs, megabytes, **server_settings):
    """Lets each job fail ten times beside a healthy queue, and retries all. `raw` is the failing queue's server."""
    raw.config_set("maxmemory", megabytes * MB)
    start_api_server(processes, url, **server_settings)
    workers = [start_worker(processes, url, TASKS, "--queues", "billing,mail") for _ in range(2)]
    shares, port = [], free_port()
    with Client(secure_url(url, "producer"), timeout=60) as producer, Client(url, timeout=60) as operator:

        def has_reached(state):
            producer.enqueue("send", "receipt", queue="mail")
            shares.append(used_share(raw))
            return operator.queue("billing").totals.get(state) == jobs

        producer.enqueue_many(new_job("charge", {"port": port}, queue="billing") for _ in range(jobs))
        eventually_sync(lambda: has_reached("dead"), within_s=120 + jobs / 10, every_s=0.1)

        newest = operator.job(next(operator.jobs("queue:billing state:dead")).id)
        assert (newest.failures, newest.error.kind) == (10, "ConnectionError")
        assert any(log_lines(worker, "memory_short") for worker in workers)
        with serving(port):
            operator.run_bulk(operator.prepare_bulk("retry", "queue:billing state:dead"))
            eventually_sync(lambda: has_reached("completed"), within_s=120 + jobs / 10, every_s=0.1)

        eventually_sync(lambda: operator.queue("mail").totals.get("completed") == len(shares))
        assert operator.queue("billing").totals["failed"] == 10 * jobs
    print(f"peak {max(shares):.1%}; all {len(shares):,} enqueues of the healthy queue were stored and completed")
    assert 0.6 < max(shares) < 0.9


@pytest.mark.system
@pytest.mark.parametrize(("jobs", "megabytes"), [(300, 16), pytest.param(30_000, 1024, marks=FULL_SIZE)])
def test_an_outage_of_a_provider_does_not_fill_redis(processes, shipped_redis, jobs, megabytes):
    with raw_client(shipped_redis) as raw:
        survive_outage(processes, shipped_redis, raw, jobs=jobs, megabytes=megabytes)


def test_an_outage_does_not_fill_a_node_of_a_cluster(processes, tmp_path):
    with running_cluster(tmp_path, binary=chosen_binary()) as cluster:
        survive_outage(processes, cluster.url, cluster.owner("billing").client, jobs=300, megabytes=16)


async def test_an_outage_does_not_fill_redis_with_the_journal(processes, shipped_redis, dsn):  # noqa: F811
    with raw_client(shipped_redis) as raw, Client(shipped_redis) as client:
        client.run(enable_journal(max_entries=100_000, when_full="refuse"))

        survive_outage(processes, shipped_redis, raw, jobs=300, megabytes=16, PG_DSN=dsn)

        eventually_sync(lambda: client.run(read_journal_lag()).waiting == 0)


@pytest.mark.soak
@pytest.mark.system
@pytest.mark.timeout(600)
def test_large_jobs_run_through_a_redis_of_a_fifth_of_their_size(processes, shipped_redis):
    jobs, shares = 5 * 200 * MB // 100_000 + 1, []
    start_worker(processes, shipped_redis, TASKS, "--queues", "mail")
    with raw_client(shipped_redis) as raw, Client(secure_url(shipped_redis, "producer"), timeout=60) as producer:
        raw.config_set("maxmemory", 200 * MB)
        started = time.monotonic()
        for number in range(jobs):
            time.sleep(max(0, started + number / 100 - time.monotonic()))
            producer.enqueue("send", "x" * 100_000, queue="mail")
            if number % 10 == 0:
                shares.append(used_share(raw))
        rate = jobs / (time.monotonic() - started)

        eventually_sync(lambda: producer.queue("mail").totals.get("completed") == jobs)
        assert producer.queue("mail").counts[JobState.COMPLETED] > 1000
    print(f"peak {max(shares):.1%}; all {jobs:,} enqueues were stored, {rate:.0f} a second")
