"""What the worker that lost a lease tells about it afterwards."""

from dataclasses import replace

import pytest

from leaseforge.jobs import JobError, JobState
from leaseforge.queries.error_groups import list_error_groups
from leaseforge.transitions.claim import Claim
from leaseforge.transitions.worker import HELD_GIL, LEASE_LOST, explain_loss
from tests.support.live_queue import LiveQueue

WHY = "resize held the GIL for 14 s; use isolate=True"


def explain(line: LiveQueue, *held: Claim, kind: str = HELD_GIL) -> int:
    return line.run(explain_loss(line.name, [(job.id, job.token) for job in held], kind=kind, message=WHY))


def lose(line: LiveQueue, **options: int) -> Claim:
    claimed = line.claim_one()
    line.expire(claimed.id)
    line.sweep(**options)
    return claimed


def test_the_history_says_why_the_lease_was_lost(line: LiveQueue) -> None:
    line.add()
    lost = lose(line)

    assert explain(line, lost) == 1

    [attempt] = line.job(lost.id).history
    assert (attempt.outcome, attempt.error) == ("lost", JobError(HELD_GIL, WHY))
    assert line.state(lost.id) is JobState.READY


def test_a_later_attempt_is_left_alone(line: LiveQueue) -> None:
    line.add()
    first = lose(line)
    lose(line)
    line.make_due(first.id)
    line.claim_one(run_id="w2")
    before = line.job(first.id)

    explain(line, first)

    after = line.job(first.id)
    assert after.history[1:] == before.history[1:]
    assert replace(after, history=before.history) == before


def test_an_attempt_that_kept_its_lease_has_nothing_to_explain(line: LiveQueue) -> None:
    line.add()
    claimed = line.claim_one()

    with line.unchanged():
        assert explain(line, claimed) == 0


@pytest.mark.parametrize(("kind", "reason"), [(HELD_GIL, HELD_GIL), (LEASE_LOST, "poison")])
def test_a_job_that_died_of_a_held_gil_is_no_poison(line: LiveQueue, kind: str, reason: str) -> None:
    line.add("resize")
    lost = lose(line, max_recoveries=0)
    assert line.job(lost.id).reason == "poison"

    explain(line, lost, kind=kind)
    explain(line, lost, kind=kind)

    job = line.job(lost.id)
    assert (job.state, job.reason) == (JobState.DEAD, reason)
    [group] = line.run(list_error_groups(line.name)).items
    assert (group.key, group.size) == (f"{reason}:resize", 1)
    if kind == HELD_GIL:
        assert job.error == JobError(HELD_GIL, WHY)
