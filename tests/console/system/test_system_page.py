"""The system page."""

import re
from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from leaseforge.core.transitions.actions.journal_setting import enable_journal
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.features.journal.lag import JournalLag
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from leaseforge.store.server_report import SlowCall
from leaseforge_console.system.views import system_page
from tests.console.browsing import Visitor, words
from tests.console.sample import ago, snapshot
from tests.support.ports import free_port
from tests.support.raw_client import raw_client
from tests.support.server_reports import HEALTHY, MEMORY


def test_slow_calls_are_grouped_by_script_with_the_slowest_first() -> None:
    calls = (SlowCall(ago(1), 40, "KEYS"), SlowCall(ago(5), 20, "claim"), SlowCall(ago(9), 90, "claim"))

    page = system_page(snapshot(), [replace(HEALTHY, slow=calls)], JournalLag())

    rows = [(row.name, row.count, row.longest_ms, row.last_at) for row in page.slow_calls or ()]
    assert rows == [("claim", 2, 90, ago(5)), ("KEYS", 1, 40, ago(1))]


async def test_page_shows_redis_and_the_journal(viewer: Visitor, store: Store) -> None:
    off = words((await viewer.get("/console/system")).text)
    await store.run(enable_journal(max_entries=5000, when_full="refuse"))
    on = words((await viewer.get("/console/system")).text)

    assert "noeviction, 0 keys evicted" in off
    assert "The journal is off" in off
    assert "Up to date Buffer 5,000 changes per queue When full Rejects new jobs" in on


async def test_full_redis_is_reported_here_and_on_the_overview(
    viewer: Visitor, monkeypatch: pytest.MonkeyPatch
) -> None:
    full = replace(HEALTHY, memory=replace(MEMORY, limit=90), clock_ahead_ms=-90_000)
    monkeypatch.setattr(Store, "servers", AsyncMock(return_value=[full]))

    page = words((await viewer.get("/console/system")).text)

    assert "Redis is 111% full. New jobs are being rejected." in page
    assert "100 B of 90 B (111%)" in page
    assert "1 min 30 s behind this server" in page
    assert "Admin 1 low on memory" in page
    assert "Critical: Redis is 111% full" in words((await viewer.get("/console")).text)


async def test_forbidden_commands_are_named(viewer: Visitor, monkeypatch: pytest.MonkeyPatch) -> None:
    report = replace(
        HEALTHY, software=None, memory=None, persistence=None, slow=None, clock_ahead_ms=None, refused=("INFO", "TIME")
    )
    monkeypatch.setattr(Store, "servers", AsyncMock(return_value=[report]))

    page = words((await viewer.get("/console/system")).text)

    assert "This Redis user may not run INFO, TIME." in page
    assert "Slow log unavailable" in page


@pytest.mark.one_server
async def test_pages_work_and_name_the_cause_while_replicas_are_missing(viewer: Visitor, redis_url: str) -> None:
    with raw_client(redis_url) as raw:
        for key in raw.keys("lf-auth:*:session:*"):
            raw.hset(key, "seen_at", "0")
        raw.config_set("min-replicas-to-write", 1)
        try:
            pages = [await viewer.text(f"/console{path}") for path in ("", "/system", "/incidents")]
        finally:
            raw.config_set("min-replicas-to-write", 0)

    for page in pages:
        assert "Redis rejects writes" in page
        assert "lower min-replicas-to-write" in page
        assert "No open incidents" not in page


@pytest.mark.one_server
async def test_pages_and_probe_say_that_redis_is_read_only(operator: Visitor, store: Store, redis_url: str) -> None:
    await store.run(enqueue_jobs([new_job("echo", queue="mail")]))
    with raw_client(redis_url) as raw:
        raw.replicaof("127.0.0.1", free_port())
        try:
            pages = [await operator.text(f"/console{path}") for path in ("", "/system", "/incidents")]
            refused = await operator.post("/console/queues/mail/pause")
            ready = await operator.get("/ready")
        finally:
            raw.replicaof("NO", "ONE")

    for page in (*pages, words(refused.text)):
        assert "Redis is read-only" in page
    assert refused.status_code == 503
    assert (ready.status_code, ready.json()) == (200, {"status": "degraded", "redis": "read-only"})


async def test_memory_is_shown_by_queue_and_state_with_its_remedy(
    operator: Visitor, viewer: Visitor, store: Store
) -> None:
    large = [new_job("echo", "x" * 100_000, queue="reports", delay_ms=60_000) for _ in range(3)]
    await store.run(enqueue_jobs([*large, *(new_job("echo", queue="mail") for _ in range(30))]))

    page = await operator.text("/console/system")

    assert re.search(r"reports Scheduled 3 29\d\.\d KiB Delete 3 jobs… mail Waiting 30 \d\d\.\d KiB", page)
    assert "Delete" not in await viewer.text("/console/system")
