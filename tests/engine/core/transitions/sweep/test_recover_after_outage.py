"""recover after a gap in sweeping: live workers may renew first, so that an outage is no mass double run."""

import pytest

from leaseforge.core.transitions.sweep.calls import sweep_call
from leaseforge.model.states import JobState, ResultCode
from tests.support.live_queue import LEASE_MS, LiveQueue


def expired(live_queue: LiveQueue, count: int = 1) -> list[str]:
    """Jobs that run under leases which ended while nobody swept."""
    ids = live_queue.add_many(count)
    live_queue.claim(count)
    live_queue.expire(*ids)
    return ids


def grace_passes(live_queue: LiveQueue) -> None:
    """Moves the moment from which recovery may go on into the past."""
    live_queue.raw.hset(live_queue.key("meta"), "recover_from", live_queue.now_ms() - 1)


def test_the_first_sweep_ever_recovers_at_once(live_queue: LiveQueue) -> None:
    expired(live_queue)

    assert live_queue.sweep().recovered == 1


def test_every_sweep_notes_when_it_was_also_one_that_may_not_recover_yet(live_queue: LiveQueue) -> None:
    expired(live_queue)
    live_queue.sweep_stopped(ago_ms=LEASE_MS)

    for _ in range(2):
        before_ms = live_queue.now_ms()
        live_queue.sweep()
        assert before_ms <= int(live_queue.raw.hget(live_queue.key("meta"), "swept_at")) <= live_queue.now_ms()


def test_a_sweep_soon_after_the_last_one_recovers_at_once(live_queue: LiveQueue) -> None:
    expired(live_queue)
    live_queue.sweep_stopped(ago_ms=LEASE_MS // 4)

    assert live_queue.sweep().recovered == 1


def test_after_a_gap_nothing_is_recovered_for_a_third_of_a_lease(live_queue: LiveQueue) -> None:
    [job_id] = expired(live_queue)
    live_queue.sweep_stopped(ago_ms=LEASE_MS)
    before_ms = live_queue.now_ms()

    assert live_queue.sweep().recovered == 0
    assert live_queue.sweep().recovered == 0

    from_ms = int(live_queue.raw.hget(live_queue.key("meta"), "recover_from"))
    assert before_ms + LEASE_MS // 3 <= from_ms <= live_queue.now_ms() + LEASE_MS // 3
    grace_passes(live_queue)
    assert live_queue.sweep().recovered == 1
    assert live_queue.state(job_id) is JobState.READY


def test_workers_that_renew_in_time_keep_their_jobs(live_queue: LiveQueue) -> None:
    ids = live_queue.add_many(2)
    alive, gone = live_queue.claim(2)
    live_queue.expire(*ids)
    live_queue.sweep_stopped(ago_ms=LEASE_MS)
    live_queue.sweep()

    assert live_queue.renew(alive) == (ResultCode.OK,)
    grace_passes(live_queue)
    live_queue.sweep()

    assert live_queue.state(alive.id) is JobState.RUNNING
    assert live_queue.state(gone.id) is JobState.READY


def test_a_second_gap_within_a_lease_does_not_put_recovery_off_again(live_queue: LiveQueue) -> None:
    expired(live_queue)
    live_queue.sweep_stopped(ago_ms=LEASE_MS)
    live_queue.sweep()
    grace_passes(live_queue)
    live_queue.sweep_stopped(ago_ms=LEASE_MS)

    assert live_queue.sweep().recovered == 1


def test_a_gap_more_than_a_lease_after_the_last_one_counts_again(live_queue: LiveQueue) -> None:
    expired(live_queue)
    live_queue.raw.hset(live_queue.key("meta"), "recover_from", live_queue.now_ms() - LEASE_MS)
    live_queue.sweep_stopped(ago_ms=LEASE_MS)

    assert live_queue.sweep().recovered == 0


@pytest.mark.parametrize("gap_ms", [8_000, 31 * 60_000])
def test_one_long_lease_changes_neither_what_a_gap_is_nor_the_pause(live_queue: LiveQueue, gap_ms: int) -> None:
    live_queue.add()
    live_queue.claim_one(run_id="patient", lease_ms=3_600_000)
    expired(live_queue)
    live_queue.sweep_stopped(ago_ms=gap_ms)

    assert live_queue.run(sweep_call(live_queue.name)).recovered == 0
    assert int(live_queue.raw.hget(live_queue.key("meta"), "recover_from")) <= live_queue.now_ms() + 3_333


def test_due_jobs_are_promoted_all_the_same(live_queue: LiveQueue) -> None:
    expired(live_queue)
    later = live_queue.add(delay_ms=60_000)
    live_queue.make_due(later)
    live_queue.sweep_stopped(ago_ms=LEASE_MS)

    ticked = live_queue.sweep()

    assert (ticked.recovered, ticked.promoted) == (0, 1)
