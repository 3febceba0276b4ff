"""renew: running -> running, with a later lease expiry."""

import pytest

from leaseforge.core.transitions.actions.queues import pause_queue
from leaseforge.core.transitions.claim.leases import renew_call
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.states import ResultCode
from tests.support.live_queue import LiveQueue


def test_a_renewed_lease_ends_later(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    claimed = live_queue.claim_one(lease_ms=1000)
    before_ms = live_queue.now_ms()

    assert live_queue.renew(claimed, lease_ms=30_000) == (ResultCode.OK,)

    assert before_ms + 30_000 <= live_queue.snapshot().sets["running"][job_id] <= live_queue.now_ms() + 30_000


def test_renewing_changes_nothing_else(live_queue: LiveQueue) -> None:
    live_queue.add_many(2)
    claimed = live_queue.claim_one()

    with live_queue.unchanged(but_leases=True):
        live_queue.renew(claimed)


def test_a_lease_whose_time_is_over_is_renewed_while_nobody_took_the_job(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    claimed = live_queue.claim_one()
    live_queue.expire(job_id)

    assert live_queue.renew(claimed) == (ResultCode.OK,)

    assert live_queue.sweep().recovered == 0


def test_each_of_many_leases_has_its_own_answer(live_queue: LiveQueue) -> None:
    live_queue.add_many(3)
    kept, settled, asked_to_stop = live_queue.claim(3)
    live_queue.settle(settled, Outcome.COMPLETE)
    live_queue.raw.hset(live_queue.record_key(asked_to_stop.id), "cancel_requested", "1")
    live_queue.expire(kept.id, asked_to_stop.id)
    held = [
        (kept.id, kept.token),
        (kept.id, "1.thief"),
        (settled.id, settled.token),
        (asked_to_stop.id, asked_to_stop.token),
        ("no-such-job", kept.token),
    ]

    answers = live_queue.run(renew_call(live_queue.name, lease_ms=5000, leases=held))

    assert answers == (
        ResultCode.OK,
        ResultCode.FENCED,
        ResultCode.ALREADY_DONE,
        ResultCode.CANCELLED,
        ResultCode.FENCED,
    )
    assert min(live_queue.snapshot().sets["running"].values()) > live_queue.now_ms()
    assert live_queue.count("fenced") == 2


def test_leases_are_renewed_in_a_paused_queue(live_queue: LiveQueue) -> None:
    live_queue.add()
    claimed = live_queue.claim_one()
    live_queue.run(pause_queue(live_queue.name))

    assert live_queue.renew(claimed) == (ResultCode.OK,)


def test_the_longest_lease_is_remembered_and_never_shortened(live_queue: LiveQueue) -> None:
    live_queue.add()
    claimed = live_queue.claim_one(lease_ms=1000)

    live_queue.renew(claimed, lease_ms=30_000)
    live_queue.renew(claimed, lease_ms=2000)

    assert live_queue.raw.hget(live_queue.key("meta"), "lease_ms") == b"30000"


@pytest.mark.parametrize("count", [0, 201])
def test_one_call_renews_a_bounded_number(count: int) -> None:
    with pytest.raises(ValueError, match="1 to 200 leases"):
        renew_call("line", lease_ms=1000, leases=[("id", "token")] * count)
