"""The worker knows from its own calls whether it reaches Redis."""

from structlog.testing import capture_logs

from leaseforge.model.errors import StoreUnavailable
from leaseforge_worker.monitoring.redis_status import RETRY_S, RedisStatus
from tests.worker.builders import Clock


def test_an_outage_is_logged_once_when_it_begins_and_once_when_it_ends() -> None:
    clock = Clock()
    status = RedisStatus(clock)

    with capture_logs() as logs:
        status.worked("sweep")
        status.failed("sweep", StoreUnavailable("away"))
        status.failed("wait", StoreUnavailable("away"))
        status.failed("sweep", StoreUnavailable("away"))
        clock.now += 4
        status.worked("sweep")
        assert status.degraded
        status.worked("wait")

    assert [(line["event"], line["part"]) for line in logs] == [("redis_lost", "sweep"), ("redis_back", "wait")]
    assert not status.degraded


def test_a_part_that_stopped_trying_does_not_keep_the_worker_degraded() -> None:
    clock = Clock()
    status = RedisStatus(clock)

    with capture_logs() as logs:
        status.failed("renewal", StoreUnavailable("away"))
        clock.now += RETRY_S
        status.worked("sweep")

    assert not status.degraded
    assert [line["event"] for line in logs] == ["redis_lost", "redis_back"]


def test_a_part_that_keeps_failing_keeps_the_worker_degraded_while_others_work() -> None:
    """With one shard of a cluster away, probes and log must not change every second."""
    clock = Clock()
    status = RedisStatus(clock)

    with capture_logs() as logs:
        for _ in range(20):
            status.failed("claim:a", StoreUnavailable("away"))
            clock.now += RETRY_S / 2
            status.worked("claim:b")
            assert status.degraded

    assert [line["event"] for line in logs] == ["redis_lost"]


def test_time_without_contact_counts_from_the_last_answer() -> None:
    clock = Clock()
    status = RedisStatus(clock)
    status.worked("sweep")
    clock.now += 2.5

    assert status.since_contact_s == 2.5
