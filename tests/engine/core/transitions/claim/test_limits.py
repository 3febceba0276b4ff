"""A queue's own limits: claims keep to cap and rate, raising one wakes a worker, retention goes before the default."""

from typing import Any

import pytest

from leaseforge.core.queries.queues import QueueLimits, get_queue, list_queue_names
from leaseforge.core.transitions.actions.queues import configure_queue, pause_queue
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.core.transitions.sweep.calls import sweep_call
from leaseforge.model.errors import BadInput
from leaseforge.model.states import JobState, ResultCode
from tests.support.live_queue import LiveQueue

SPARE_TIMER_MS = 20


def configure(live_queue: LiveQueue, **limits: float | None) -> Any:
    return live_queue.run(configure_queue(live_queue.name, limits))


def bucket_since(live_queue: LiveQueue, *, tokens: float, ago_ms: int) -> None:
    """Lets the queue's bucket have held so much that long ago."""
    live_queue.raw.hset(live_queue.key("meta"), mapping={"tokens": tokens, "tokens_at": live_queue.now_ms() - ago_ms})


def test_a_cap_bounds_what_runs_over_all_workers(live_queue: LiveQueue) -> None:
    live_queue.add_many(5)
    configure(live_queue, max_running=3)

    first = live_queue.exchange(2, run_id="w1")
    second = live_queue.exchange(2, run_id="w2")
    third = live_queue.exchange(2, run_id="w3")

    assert [len(answer.claimed) for answer in (first, second, third)] == [2, 1, 0]
    assert [answer.more for answer in (first, second, third)] == [True, False, False]
    assert third.wait_ms is None


def test_a_job_that_ends_makes_room_and_wakes_a_worker(live_queue: LiveQueue) -> None:
    live_queue.add_many(2)
    configure(live_queue, max_running=1)
    claimed = live_queue.claim_one()
    live_queue.take_wake_token()

    live_queue.settle(claimed, Outcome.COMPLETE)

    assert live_queue.take_wake_token()
    assert len(live_queue.claim(2)) == 1


def test_a_capped_queue_wakes_nobody_while_it_is_full(live_queue: LiveQueue) -> None:
    live_queue.add()
    configure(live_queue, max_running=1)
    live_queue.claim_one()
    live_queue.take_wake_token()

    live_queue.add()

    assert not live_queue.take_wake_token()


@pytest.mark.parametrize("limits", [{"max_running": 2}, {"max_running": None}])
def test_a_raised_cap_wakes_a_worker(live_queue: LiveQueue, limits: dict[str, float | None]) -> None:
    live_queue.add_many(2)
    configure(live_queue, max_running=1)
    live_queue.claim_one()
    live_queue.take_wake_token()

    configure(live_queue, **limits)

    assert live_queue.take_wake_token()


def test_a_lost_worker_s_jobs_do_not_block_the_cap(live_queue: LiveQueue) -> None:
    live_queue.add_many(2)
    configure(live_queue, max_running=1)
    lost = live_queue.claim_one()
    live_queue.take_wake_token()
    live_queue.expire(lost.id)

    live_queue.sweep()

    assert live_queue.take_wake_token()
    assert live_queue.claim_one().id == lost.id


def test_a_rate_gives_out_its_burst_and_says_how_long_to_wait(live_queue: LiveQueue) -> None:
    live_queue.add_many(5)
    configure(live_queue, rate=0.5, burst=2)

    first, second = live_queue.exchange(5), live_queue.exchange(5)

    assert (len(first.claimed), len(second.claimed)) == (2, 0)
    assert first.wait_ms is not None
    assert second.wait_ms is not None
    assert 0 < second.wait_ms <= first.wait_ms - SPARE_TIMER_MS <= 2000
    assert not second.more


def test_a_bucket_fills_with_time_up_to_the_burst(live_queue: LiveQueue) -> None:
    live_queue.add_many(9)
    configure(live_queue, rate=10, burst=3)
    live_queue.claim(3)

    bucket_since(live_queue, tokens=0, ago_ms=210)
    after_a_while = live_queue.claim(9)
    bucket_since(live_queue, tokens=0, ago_ms=3_600_000)
    after_an_hour = live_queue.claim(9)

    assert (len(after_a_while), len(after_an_hour)) == (2, 3)


def test_a_low_rate_without_a_burst_gives_out_one_at_a_time(live_queue: LiveQueue) -> None:
    live_queue.add_many(3)
    configure(live_queue, rate=0.001)

    assert len(live_queue.claim(3)) == 1
    assert live_queue.claim(3) == ()


def test_a_rate_without_a_burst_saves_up_a_tenth_of_a_second(live_queue: LiveQueue) -> None:
    live_queue.add_many(40)
    configure(live_queue, rate=300)

    assert len(live_queue.claim(40)) == 30


def test_a_tick_wakes_a_worker_when_the_rate_allows_a_claim(live_queue: LiveQueue) -> None:
    live_queue.add_many(2)
    configure(live_queue, rate=0.001)
    live_queue.claim(2)
    live_queue.take_wake_token()
    live_queue.sweep()
    assert not live_queue.take_wake_token()

    bucket_since(live_queue, tokens=1, ago_ms=0)
    live_queue.sweep()

    assert live_queue.take_wake_token()


def test_a_new_rate_does_not_fill_the_bucket(live_queue: LiveQueue) -> None:
    live_queue.add_many(4)
    configure(live_queue, rate=0.001)
    live_queue.claim(4)

    configure(live_queue, rate=0.002, burst=2)

    assert live_queue.claim(4) == ()


def test_limits_are_set_kept_and_cleared_one_by_one(live_queue: LiveQueue) -> None:
    live_queue.add()
    configure(live_queue, max_running=3, rate=2.5, burst=7, keep_ms=60_000, keep=0, dead_keep_ms=70_000, dead_keep=9)

    configure(live_queue, burst=None, max_running=4)

    limits = live_queue.run(get_queue(live_queue.name)).limits
    assert limits == QueueLimits(4, 2.5, None, 60_000, 0, 70_000, 9)


@pytest.mark.parametrize(
    "limits", [{"max_running": 0}, {"rate": -1}, {"burst": 1.5}, {"keep": -1}, {"speed": 1}, {"rate": True}]
)
def test_other_limits_are_refused(live_queue: LiveQueue, limits: dict[str, Any]) -> None:
    live_queue.add()

    with live_queue.unchanged(), pytest.raises(BadInput):
        configure(live_queue, **limits)


@pytest.mark.parametrize("max_running", [1, None])
def test_setting_limits_creates_the_queue(live_queue: LiveQueue, max_running: int | None) -> None:
    configure(live_queue, max_running=max_running)

    assert live_queue.name in live_queue.run(list_queue_names())
    assert live_queue.run(get_queue(live_queue.name)).limits.max_running == max_running


def test_a_queue_s_own_retention_goes_before_the_default(live_queue: LiveQueue) -> None:
    done, dead = live_queue.add(), live_queue.add()
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)
    live_queue.kill(dead)
    live_queue.age("completed", [done], 61_000)
    live_queue.age("dead", [dead], 61_000)
    assert live_queue.sweep().trimmed == 0

    configure(live_queue, keep_ms=60_000, dead_keep=0)

    assert live_queue.sweep().trimmed == 2


def test_jobs_of_the_last_ten_seconds_are_kept_beyond_a_queue_s_own_count(live_queue: LiveQueue) -> None:
    live_queue.add_many(2)
    for claimed in live_queue.claim(2):
        live_queue.settle(claimed, Outcome.COMPLETE)
    configure(live_queue, keep=0)

    assert live_queue.sweep().trimmed == 0
    live_queue.age("completed", live_queue.snapshot().job_ids("completed"), 9_000)
    assert live_queue.sweep().trimmed == 2


def test_a_paused_queue_has_no_time_to_wait_for(live_queue: LiveQueue) -> None:
    live_queue.add()
    configure(live_queue, rate=0.001)
    live_queue.run(pause_queue(live_queue.name))

    answer = live_queue.exchange(1)

    assert (answer.status, answer.wait_ms) == (ResultCode.PAUSED, None)
    assert live_queue.state(live_queue.ready()[0]) is JobState.READY
    assert live_queue.run(sweep_call(live_queue.name)).promoted == 0


def test_claim_counts_the_jobs_that_limits_still_allow(live_queue: LiveQueue) -> None:
    live_queue.add_many(10)
    assert live_queue.exchange(1).more == 9
    configure(live_queue, max_running=6)
    assert live_queue.exchange(1).more == 4
    configure(live_queue, rate=0.01, burst=3)
    assert live_queue.exchange(1).more == 2


def test_one_worker_waits_for_a_rate_and_a_sweep_replaces_it(live_queue: LiveQueue) -> None:
    live_queue.add_many(3)
    configure(live_queue, rate=0.01)
    live_queue.exchange(2, run_id="busy")

    waits = [live_queue.exchange(2, run_id=run_id).wait_ms for run_id in ("gone", "idle", "gone")]
    live_queue.take_wake_token()
    bucket_since(live_queue, tokens=0, ago_ms=100_000)
    live_queue.raw.hincrby(live_queue.key("meta"), "rate_timer_at", -100_001)
    live_queue.sweep()

    assert [wait is not None for wait in waits] == [True, False, True]
    assert live_queue.take_wake_token()
    assert live_queue.exchange(2, run_id="idle").wait_ms


def test_higher_rate_replaces_the_timer_of_another_worker(live_queue: LiveQueue) -> None:
    live_queue.add_many(3)
    configure(live_queue, rate=0.001)
    live_queue.exchange(2, run_id="busy")
    assert live_queue.exchange(2, run_id="first").wait_ms

    configure(live_queue, rate=0.1)

    assert live_queue.exchange(2, run_id="second").wait_ms


@pytest.mark.parametrize("limit", ["rate", "key_rate"])
def test_worker_that_gets_a_job_passes_the_rates_timer_to_an_idle_one(live_queue: LiveQueue, limit: str) -> None:
    for _ in range(3):
        live_queue.add(key="customer")
    configure(live_queue, **{limit: 0.01})
    live_queue.take_wake_token()

    busy = live_queue.exchange(2, run_id="busy")

    assert len(busy.claimed) == 1
    assert live_queue.take_wake_token()
    assert live_queue.exchange(2, run_id="idle").wait_ms < busy.wait_ms
    assert not live_queue.take_wake_token()
