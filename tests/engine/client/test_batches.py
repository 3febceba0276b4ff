"""Batches through both clients."""

import uuid
from typing import Any

import pytest

from leaseforge import BadInput, BatchConflict, BatchOver, Members, named_job
from tests.support.live_queue import LiveQueue


async def test_watch_yields_changed_counts(client: Any, live_queue: LiveQueue) -> None:
    member = named_job("work", queue=live_queue.name)
    batch = await client.batch([member], then=named_job("then", queue=live_queue.name))
    for _ in range(2):
        await client.add_to_batch(batch.id, [named_job("work", queue=live_queue.name)], idempotency_key="once")
    changes = client.watch(batch)

    assert (await anext(changes)).members == Members(open=2)
    live_queue.kill(member.id)
    assert (await anext(changes)).members == Members(open=1, dead=1)
    with pytest.raises(TimeoutError, match="open members: 1"):
        await client.wait(batch, timeout=0)


async def test_only_a_waiting_batch_takes_members(client: Any) -> None:
    for batch in (await client.batch([], then=named_job("then")), await client.enqueue("plain"), str(uuid.uuid4())):
        with pytest.raises(BatchOver):
            await client.add_to_batch(batch, [named_job("late")])
        with pytest.raises(BatchOver):
            await client.batch([], then=named_job("late"), member_of=batch)

    assert await client.jobs("type:late") == []


@pytest.mark.parametrize(
    ("field", "value"),
    [("jobs", ["work"]), ("jobs", named_job("work")), ("then", "report"), ("within", 0), ("within", None)],
)
async def test_bad_input_stores_nothing(client: Any, field: str, value: object) -> None:
    arguments = {"jobs": [named_job("work")], "then": named_job("then"), field: value}

    with pytest.raises(BadInput, match=field):
        await client.batch(arguments.pop("jobs"), **arguments)

    assert await client.jobs("") == []


@pytest.mark.parametrize("key", [{"unique": "report"}, {"id": uuid.uuid4()}])
async def test_batch_whose_then_is_a_duplicate_raises(client: Any, live_queue: LiveQueue, key: dict[str, Any]) -> None:
    first = await client.batch([named_job("work")], then=named_job("then", **key))

    with pytest.raises(BatchConflict) as conflict:
        await client.batch([named_job("work", queue=live_queue.name)], then=named_job("then", **key))

    assert (conflict.value.job_id, live_queue.ready()) == (first.id, [])
