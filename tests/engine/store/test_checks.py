"""check(): a server that would lose jobs is refused before it is used, by the name of the setting."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest
from structlog.testing import capture_logs

from leaseforge.common.redis_url import parse_redis_url
from leaseforge.model.errors import StoreAccessDenied, StoreUnavailable, StoreUnsuitable
from leaseforge.model.keys import LAYOUT_VERSION
from leaseforge.observability import log_events
from leaseforge.store.async_store import connect
from leaseforge.store.checks.topology import check_password
from leaseforge.store.server_check import check_info, check_replay, check_report, check_timing
from tests.engine.store.any_store import open_store
from tests.support import free_port
from tests.support.live_queue import LiveQueue

GOOD: dict[str, Any] = {
    "redis_version": "7.0.15",
    "maxmemory_policy": "noeviction",
    "role": "master",
    "aof_enabled": 1,
}


@contextmanager
def configured(live_queue: LiveQueue, name: str, value: str) -> Iterator[None]:
    [before] = live_queue.raw.config_get(name).values()
    live_queue.raw.config_set(name, value)
    yield
    live_queue.raw.config_set(name, before)


@pytest.mark.parametrize("version", ["7.0.0", "7.0.15", "7.2.4", "8.0", "10.1.3"])
def test_a_server_that_is_new_enough_passes(version: str) -> None:
    with capture_logs() as logged:
        check_report(GOOD | {"redis_version": version})

    assert logged == []


@pytest.mark.parametrize(
    ("report", "told"),
    [
        ({"redis_version": "6.2.14"}, "Redis 6.2.14 is too old: 7.0 or newer"),
        ({"redis_version": "2.8"}, "too old"),
        ({"redis_version": "unknown"}, "too old"),
        ({"maxmemory_policy": "allkeys-lru"}, "maxmemory-policy to noeviction \\(it is allkeys-lru\\)"),
        ({"maxmemory_policy": "volatile-ttl"}, "maxmemory-policy"),
        ({"role": "slave"}, "read-only replica"),
    ],
    ids=str,
)
def test_a_server_that_would_lose_jobs_is_refused(report: dict[str, Any], told: str) -> None:
    with pytest.raises(StoreUnsuitable, match=told):
        check_report(GOOD | report)


def test_a_report_without_a_version_is_refused_and_one_without_the_rest_is_not() -> None:
    check_report({"redis_version": "7.0"})

    with pytest.raises(StoreUnsuitable):
        check_report({})


def test_a_server_without_an_append_only_file_is_used_with_a_warning() -> None:
    with capture_logs() as logged:
        check_report(GOOD | {"aof_enabled": 0})

    [warning] = logged
    assert (warning["event"], warning["log_level"]) == (log_events.STORE_UNSAFE, "warning")
    assert "appendonly" in warning["detail"]


@pytest.mark.parametrize(
    ("report", "warnings"),
    [
        ({"connected_slaves": 2}, ["replicas"]),
        ({"connected_slaves": 2, "min_slaves_good_slaves": 2}, []),
        ({"min_slaves_good_slaves": 0}, ["replicas"]),
        ({"aof_last_write_status": "err"}, ["persistence"]),
    ],
)
def test_risky_replication_and_a_failing_disk_are_warnings(report: dict[str, Any], warnings: list[str]) -> None:
    assert [finding.check for finding in check_info(GOOD | report) if finding.level == "warning"] == warnings


@pytest.mark.parametrize(
    ("latency_ms", "ahead_ms", "warnings"),
    [(9, 900, []), (10, 0, ["latency"]), (1, -1100, ["clock"]), (400, 1100, ["latency"])],
)
def test_a_slow_reply_is_not_taken_for_a_wrong_clock(latency_ms: int, ahead_ms: int, warnings: list[str]) -> None:
    assert [finding.check for finding in check_timing(latency_ms, ahead_ms) if finding.level == "warning"] == warnings


async def test_an_empty_server_is_marked_and_found_suitable_again(kind: str, own_queue: LiveQueue) -> None:
    door = open_store(kind, own_queue.url)

    await door.check()
    await door.check()

    assert own_queue.raw.get("lf:{sys}:schema") == b"%d" % LAYOUT_VERSION
    await door.aclose()


def test_a_producer_writes_nothing_to_data_of_another_layout(own_queue: LiveQueue) -> None:
    own_queue.raw.set("lf:{sys}:schema", 5)

    with pytest.raises(StoreUnsuitable, match=r"layout version 5 .* docs/upgrading\.md"):
        own_queue.add()

    assert own_queue.raw.keys() == [b"lf:{sys}:schema"]


@pytest.mark.parametrize("version", [b"1", b"0", b"", b"\xff"])
async def test_data_of_another_layout_is_left_alone(kind: str, own_queue: LiveQueue, version: bytes) -> None:
    own_queue.raw.set("lf:{sys}:schema", version)
    door = open_store(kind, own_queue.url)

    with pytest.raises(StoreUnsuitable, match=rf"layout version .* this program needs {LAYOUT_VERSION}"):
        await door.check()

    assert own_queue.raw.get("lf:{sys}:schema") == version
    await door.aclose()


async def test_an_evicting_server_is_refused(kind: str, own_queue: LiveQueue) -> None:
    door = open_store(kind, own_queue.url)

    with configured(own_queue, "maxmemory-policy", "allkeys-lfu"), pytest.raises(StoreUnsuitable, match="allkeys-lfu"):
        await door.check()

    assert own_queue.raw.exists("lf:{sys}:schema") == 0
    await door.aclose()


async def test_a_replica_is_refused(kind: str, own_queue: LiveQueue) -> None:
    own_queue.raw.execute_command("REPLICAOF", "127.0.0.1", free_port())
    door = open_store(kind, own_queue.url)

    with pytest.raises(StoreUnsuitable, match="replica"):
        await door.check()

    own_queue.raw.execute_command("REPLICAOF", "NO", "ONE")
    await door.aclose()


async def test_a_server_that_is_away_is_not_unsuitable(kind: str) -> None:
    door = open_store(kind, f"redis://127.0.0.1:{free_port()}/0", retry_s=0.0)

    with pytest.raises(StoreUnavailable):
        await door.check()
    with pytest.raises(StoreUnavailable):
        await door.ping()
    await door.aclose()


async def test_a_wrong_password_is_reported_as_such_and_not_tried_again(kind: str, own_queue: LiveQueue) -> None:
    with configured(own_queue, "requirepass", "right"):
        url = own_queue.url.replace("redis://", "redis://:wrong-word@")
        door = open_store(kind, url, retry_s=3600.0)

        with pytest.raises(StoreAccessDenied, match="refuses our credentials: check the user") as told:
            await door.check()

        assert "wrong-word" not in str(told.value)
        own_queue.raw.execute_command("AUTH", "right")
        await door.aclose()


async def test_a_server_without_a_free_connection_does_not_blame_the_password(own_queue: LiveQueue) -> None:
    url = own_queue.url.replace("redis://", "redis://:right@")
    with configured(own_queue, "requirepass", "right"), configured(own_queue, "maxclients", "1"):
        finding = await check_password(parse_redis_url(url))
        async with connect(url, retry_s=0) as store:
            with pytest.raises(StoreUnavailable, match=r"no connection left.*raise maxclients"):
                await store.ping()

    assert (finding.check, finding.detail) == ("connections", "Redis has no connection left")


@pytest.mark.parametrize(
    ("info", "reply", "level"),
    [
        (GOOD, b"This user has no permissions to run the 'hset' command", "warning"),
        ({"redis_version": "7.4.7"}, b"User default has no permissions to access the 'lf:check' key", "warning"),
        ({"redis_version": "7.2.4", "valkey_version": "9.0.0"}, b"User default has no permissions", "warning"),
        ({"redis_version": "7.2.4", "valkey_version": "9.1.2"}, b"User default has no permissions", "ok"),
        ({"redis_version": "8.8.0"}, b"User default has no permissions", "ok"),
        (GOOD, b"OK", "ok"),
        (GOOD, b"not supported", "ok"),
        (GOOD, [], "ok"),
    ],
)
def test_only_a_refusal_that_loses_data_warns_of_a_restart(info, reply, level):
    assert check_replay(info, reply).level == level
