"""Changing the priority and the due time of a waiting job."""

from datetime import UTC, datetime
from typing import Any

import pytest

from leaseforge import Client
from leaseforge.core.transitions.actions.jobs import reprioritise_job, reschedule_job
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.errors import BadInput
from tests.support.bulk_rounds import TOMORROW
from tests.support.live_queue import LiveQueue


def test_client_changes_waiting_jobs_only(live_queue: LiveQueue, redis_url: str) -> None:
    running, first, later, urgent = live_queue.add_many(4)
    live_queue.claim_one()

    with Client(redis_url) as client:
        assert [client.reprioritise(job_id, 1) for job_id in (running, urgent)] == [False, True]
        assert [client.reschedule(job_id, at=TOMORROW) for job_id in (running, later)] == [False, True]

    assert live_queue.ready() == [urgent, first]
    assert live_queue.job(later).scheduled_at == TOMORROW


def test_changes_apply_to_jobs_that_wait_for_their_key(live_queue: LiveQueue) -> None:
    _, later, last, urgent = live_queue.add_many(4, key="acme", key_limit=1)
    [running] = live_queue.claim(4)

    live_queue.run(reschedule_job(later, delay=600, action_id="a"))
    live_queue.run(reprioritise_job(urgent, 1, action_id="b"))

    for expected in (urgent, last):
        live_queue.settle(running, Outcome.COMPLETE)
        [running] = live_queue.claim(4)
        assert running.id == expected


@pytest.mark.parametrize(
    "due",
    [
        {},
        {"at": TOMORROW, "delay": 1},
        {"delay": -1},
        {"at": TOMORROW.replace(tzinfo=None)},
        {"at": datetime(9999, 1, 1, tzinfo=UTC)},
    ],
)
def test_invalid_due_time_is_refused(due: dict[str, Any]) -> None:
    with pytest.raises(BadInput):
        reschedule_job("job", action_id="a", **due)
