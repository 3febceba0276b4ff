"""The worker knows from its own calls whether it reaches Redis."""

import pytest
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


def logged_errors(errors_by_second: list[str]) -> list[tuple[int, str]]:
    """Each letter is an error. Returns the second and the error of each log line."""
    clock = Clock()
    status = RedisStatus(clock)
    lines = []
    for second, errors in enumerate(errors_by_second):
        with capture_logs() as logs:
            for error in errors:
                status.failed("sweep", StoreUnavailable(error))
        lines += [(second, line["error"]) for line in logs]
        clock.now += 1
    return lines


@pytest.mark.parametrize(
    ("errors", "lines"),
    [
        pytest.param(["a", *["b"] * 600], [(0, "a"), (1, "b")], id="the lasting cause"),
        pytest.param(["ab", "ba"] * 300, [(0, "a"), (0, "b")], id="two errors at once"),
        pytest.param(["a", "b", *["a"] * 600], [(0, "a"), (1, "b"), (11, "a")], id="an error returns"),
        pytest.param(["abcdefg", *["h"] * 600], [*((0, each) for each in "abcdef"), (60, "h")], id="after a burst"),
    ],
)
def test_an_outage_is_logged_again_when_its_error_changes(errors, lines) -> None:
    assert logged_errors(errors) == lines


def test_ten_minutes_of_ever_new_errors_take_15_lines() -> None:
    assert len(logged_errors([chr(256 + second) for second in range(600)])) == 15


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
