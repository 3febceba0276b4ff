"""What the worker that lost a lease tells about it afterwards."""

from dataclasses import replace

import pytest

from leaseforge.core.queries.error_groups import list_error_groups
from leaseforge.core.transitions.claim.leases import HELD_GIL, LEASE_LOST, explain_loss
from leaseforge.model.claim import Claim
from leaseforge.model.jobs import JobError
from leaseforge.model.states import JobState
from tests.support.live_queue import LiveQueue

WHY = "resize held the GIL for 14 s; use isolate=True"


def explain(live_queue: LiveQueue, *held: Claim, kind: str = HELD_GIL) -> int:
    return live_queue.run(explain_loss(live_queue.name, [(job.id, job.token) for job in held], kind=kind, message=WHY))


def lose(live_queue: LiveQueue, **options: int) -> Claim:
    claimed = live_queue.claim_one()
    live_queue.expire(claimed.id)
    live_queue.sweep(**options)
    return claimed


def test_the_history_says_why_the_lease_was_lost(live_queue: LiveQueue) -> None:
    live_queue.add()
    lost = lose(live_queue)

    assert explain(live_queue, lost) == 1

    [attempt] = live_queue.job(lost.id).history
    assert (attempt.outcome, attempt.error) == ("lost", JobError(HELD_GIL, WHY))
    assert live_queue.state(lost.id) is JobState.READY


def test_a_later_attempt_is_left_alone(live_queue: LiveQueue) -> None:
    live_queue.add()
    first = lose(live_queue)
    lose(live_queue)
    live_queue.make_due(first.id)
    live_queue.claim_one(run_id="w2")
    before = live_queue.job(first.id)

    explain(live_queue, first)

    after = live_queue.job(first.id)
    assert after.history[1:] == before.history[1:]
    assert replace(after, history=before.history) == before


def test_an_attempt_that_kept_its_lease_has_nothing_to_explain(live_queue: LiveQueue) -> None:
    live_queue.add()
    claimed = live_queue.claim_one()

    with live_queue.unchanged():
        assert explain(live_queue, claimed) == 0


@pytest.mark.parametrize(("kind", "reason"), [(HELD_GIL, HELD_GIL), (LEASE_LOST, "poison")])
def test_a_job_that_died_of_a_held_gil_is_no_poison(live_queue: LiveQueue, kind: str, reason: str) -> None:
    live_queue.add("resize")
    lost = lose(live_queue, max_recoveries=0)
    assert live_queue.job(lost.id).reason == "poison"

    explain(live_queue, lost, kind=kind)
    explain(live_queue, lost, kind=kind)

    job = live_queue.job(lost.id)
    assert (job.state, job.reason) == (JobState.DEAD, reason)
    [group] = live_queue.run(list_error_groups(live_queue.name)).items
    assert (group.key, group.size) == (f"{reason}:resize", 1)
    if kind == HELD_GIL:
        assert job.error == JobError(HELD_GIL, WHY)
