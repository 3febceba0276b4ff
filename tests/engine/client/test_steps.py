"""Signals, decisions and steps through both clients."""

from dataclasses import dataclass
from typing import Any

import pytest

from leaseforge import BadInput, JobRef, SignalConflict, StepNotFound
from leaseforge.model.steps import StepKind
from tests.support.live_queue import LiveQueue
from tests.support.steps import save, start, suspend


@dataclass
class Parcel:
    id: int


async def test_a_client_answers_waits_reads_steps_and_retries_from_one(client: Any, live_queue: LiveQueue) -> None:
    job = start(live_queue)
    save(live_queue, job, "charge")
    await client.signal(job.id, "picked up", Parcel(7))
    await client.signal(JobRef(job.id, job.queue, True), "picked up", {"id": 7})
    with pytest.raises(SignalConflict):
        await client.signal(job.id, "picked up")
    with pytest.raises(StepNotFound, match="no approval 'check'"):
        await client.decide(job.id, "check", approved=True)
    suspend(live_queue, job, StepKind.SIGNAL, "picked up")
    suspend(live_queue, live_queue.claim_one(), StepKind.APPROVAL, "check")
    with pytest.raises(TimeoutError, match="waits at the step 'check'"):
        await client.wait(job.id, timeout=0)
    assert not await client.retry(job.id, from_step="charge")

    await client.decide(job.id, "check", approved=True, by="ada")

    charge, signal, check = await client.steps(job.id)
    assert (charge.value, signal.value, check.approval.by) == (b"1", b'{"id":7}', "ada")
    live_queue.kill(job.id)
    assert await client.retry(job.id, from_step="check")
    await client.cancel(job.id)
    assert await client.requeue(job.id, from_step=signal.number)
    assert await client.steps(job.id) == [charge]


@pytest.mark.parametrize("value", [object(), float("nan"), "x" * 2**23], ids=["object", "nan", "large"])
async def test_a_value_that_cannot_be_stored_is_named(client: Any, live_queue: LiveQueue, value: object) -> None:
    job_id = live_queue.add()

    with live_queue.unchanged(), pytest.raises(BadInput, match=r"^value: "):
        await client.signal(job_id, "paid", value)
