"""The Python clients prepare and control operations, and the server's runner does the work."""

import asyncio
from typing import Any

import pytest

from leaseforge import BadInput, BulkNotFound, BulkNotPossible
from leaseforge.features.bulk.actions import count_open_operations
from leaseforge.store.async_store import connect
from leaseforge_auth.audit.chain import Chain
from leaseforge_auth.audit.trail import AuditTrail
from leaseforge_control.background.bulk_runner import BulkRunner
from tests.api.conftest import SECRET
from tests.support.live_queue import LiveQueue

pytestmark = pytest.mark.slow


async def with_runner(runner: BulkRunner, call: Any) -> Any:
    waiting = asyncio.create_task(call)
    while not waiting.done():
        await runner.turn()
    return waiting.result()


async def test_an_operation_changes_the_counted_jobs_only_after_it_is_run(client: Any, live_queue: LiveQueue) -> None:
    ids = [live_queue.add(tags=(f"customer:{name}",)) for name in ("acme", "acme", "other")]
    store = connect(live_queue.url)
    runner = BulkRunner(store, AuditTrail(store, Chain([SECRET]), keep=1000))
    try:
        ready = await with_runner(runner, client.prepare_bulk("cancel", "customer:acme", reason="left"))
        assert (ready.state, ready.counts.total) == ("ready", 2)
        assert [live_queue.field(job_id, "state") for job_id in ids] == ["ready"] * 3

        await client.run_bulk(ready)
        assert (await client.pause_bulk(ready.id)).state == "paused"
        await client.run_bulk(ready)
        done = await with_runner(runner, client.wait_bulk(ready, timeout=30))
    finally:
        await store.aclose()

    assert (done.state, done.counts.done, done.run_reason) == ("done", 2, "left")
    assert [live_queue.field(job_id, "state") for job_id in ids] == ["cancelled", "cancelled", "ready"]
    with pytest.raises(BulkNotPossible, match="cannot abort"):
        await client.abort_bulk(done)
    with pytest.raises(BulkNotFound):
        await client.bulk_operation("unknown")


async def test_without_a_server_the_error_says_so_and_no_operation_stays_open(
    client: Any, live_queue: LiveQueue
) -> None:
    with pytest.raises(TimeoutError, match="leaseforge server"):
        await client.prepare_bulk("cancel", "type:work", timeout=0)

    assert live_queue.run(count_open_operations()).unfinished == 0


async def test_bad_arguments_create_no_operation(client: Any, live_queue: LiveQueue) -> None:
    cases: list[tuple[str, Any, dict[str, Any]]] = [
        ("explode", "type:work", {}),
        ("delete", " ", {}),
        ("delete", None, {}),
        ("delete", "type:work", {"timeout": -1}),
        ("delete", "type:work", {"rate_per_second": 2.5}),
        ("delete", "type:work", {"reason": "x" * 10_000}),
    ]
    for action, query, options in cases:
        with pytest.raises(BadInput):
            await client.prepare_bulk(action, query, **options)

    assert live_queue.raw.keys("*bulk*") == []


async def test_deleted_jobs_are_restored_or_erased(client: Any, live_queue: LiveQueue) -> None:
    single, restored, erased = (live_queue.add(tags=(tag,)) for tag in ("single", "restore", "erase"))
    assert await client.purge(live_queue.name, action_id="cleanup") == 3
    live = live_queue.add(tags=("erase",))

    assert await client.restore(single)
    assert not await client.restore(live)
    async with connect(live_queue.url) as store:
        runner = BulkRunner(store, AuditTrail(store, Chain([SECRET]), keep=1000))
        for action, query in (("erase", "tag:erase"), ("restore", "operation:cleanup")):
            operation = await with_runner(runner, client.prepare_bulk(action, query))
            await client.run_bulk(operation)
            counts = (await with_runner(runner, client.wait_bulk(operation, timeout=30))).counts
            assert (counts.total, counts.done) == (1, 1)

    assert [live_queue.field(job_id, "state") for job_id in (single, restored, live)] == ["ready"] * 3
    assert live_queue.raw.keys(f"*{erased}*") == []
