"""The essential failovers, on the Redis of high-availability.md. With -s it prints its figures."""

import signal
from contextlib import ExitStack, contextmanager

import pytest
import redis

from tests.cluster.installation import QUEUE, Installation
from tests.cluster.test_planned_failover import (  # noqa: F401 -- fixtures
    address,
    demote_behind_the_address,
    machines,
    send_sentinel_failover,
    sentinel,
)
from tests.cluster.topologies import paused
from tests.support.leaseforge_processes import start_worker

pytestmark = [pytest.mark.soak, pytest.mark.linux, pytest.mark.timeout(600)]


@contextmanager
def silent_machine(servers):
    """It has the primary and the first Sentinel of the URL."""
    with paused(servers.servers[1].pid, servers.sentinels[1].pid):
        servers.wait_for_promotion()
        yield


@contextmanager
def crashed_primary(servers):
    servers.servers[1].signal(signal.SIGKILL)
    servers.wait_for_promotion()
    yield


@contextmanager
def demoted_by_sentinel(servers):
    send_sentinel_failover(servers)
    yield


@contextmanager
def demoted_behind_a_proxy(proxied):
    demote_behind_the_address(proxied)
    yield


@pytest.mark.parametrize(
    ("kind", "fault"),
    [
        ("sentinel", silent_machine),
        ("sentinel", crashed_primary),
        ("sentinel", demoted_by_sentinel),
        ("address", demoted_behind_a_proxy),
    ],
)
def test_work_goes_on_and_a_new_worker_starts(kind, fault, request, processes, tmp_path):
    servers = request.getfixturevalue(kind)
    installation = Installation(servers.url, processes, tmp_path)

    with ExitStack() as lasting, installation.under_load():
        lasting.enter_context(fault(servers))
        installation.wait_for_work()
        start_worker(processes, servers.url("worker"), "--demo", "--queues", f"not-{QUEUE}").end()

    print(f"\nredis-py {redis.__version__}, {fault.__name__}: {installation.describe()}")
    assert installation.lost_leases == []
    if kind == "address":  # the other faults may lose the last writes
        assert (installation.lost, installation.repeated) == ([], [])
