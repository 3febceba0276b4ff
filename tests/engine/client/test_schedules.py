"""Schedules through both clients."""

from datetime import UTC, datetime
from typing import Any

import pytest

from leaseforge import Context, Schedule, ScheduleNotFound, task


@task(queue="mail")
def send_digest(_ctx: Context, customer: str) -> None: ...


async def test_client_manages_a_schedule_from_creation_to_deletion(client: Any) -> None:
    when, until = Schedule("0 8 1 1 *"), datetime(2100, 6, 1, tzinfo=UTC)
    first, second = when.next_runs(2)
    for customer in ("acme", "bolt", "cora"):
        await client.schedule(customer, send_digest.job(customer), when)
    assert [info.name for info in await client.schedules("mail", offset=1, limit=1)] == ["bolt"]

    run = await client.run_schedule("acme", action_id="once")
    assert await client.run_schedule("acme", action_id="once") == run
    assert (await client.job(run.job_id)).payload == b'"acme"'

    assert (await client.pause_schedule("acme", until=until)).paused_until == until
    assert (await client.resume_schedule("acme")).next_run_at == first
    assert (await client.skip_next_run("acme")).next_run_at == second

    await client.delete_schedule("acme")
    with pytest.raises(ScheduleNotFound):
        await client.get_schedule("acme")
