"""Work goes on after the clock of Redis was set back. The tests move the stored times ahead instead."""

import pytest

from leaseforge.core.transitions.actions.queues import configure_queue
from leaseforge.features.statistics.history import roll_up_call
from leaseforge.model.states import JobState
from leaseforge.store.leader import elect_leader
from tests.support.live_queue import LEASE_MS, LiveQueue

HOUR_MS = 3_600_000
META_TIMES = ("swept_at", "full_sweep_at", "recover_from", "tokens_at", "check_at")


def set_clock_back(queue: LiveQueue, by_ms: int = HOUR_MS) -> None:
    raw, meta = queue.raw, queue.key("meta")
    for name in META_TIMES:
        if raw.hexists(meta, name):
            raw.hincrby(meta, name, by_ms)
    for key in map(queue.key, ("running", "scheduled", "reports")):
        for member in raw.zrange(key, 0, -1):
            raw.zincrby(key, by_ms, member)
    queue.age_key_rates(-by_ms)


def test_a_job_is_recovered_although_an_outage_seems_to_lie_ahead(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    live_queue.claim_one()
    live_queue.sweep_stopped(ago_ms=HOUR_MS)  # the clock jumps ahead
    live_queue.sweep()

    set_clock_back(live_queue)
    live_queue.expire(job_id)

    assert live_queue.sweep().recovered == 1


def test_a_lease_that_nobody_renews_ends_after_its_usual_length(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    live_queue.claim_one()
    live_queue.sweep()
    set_clock_back(live_queue)

    before_ms = live_queue.now_ms()
    live_queue.sweep()

    assert before_ms <= live_queue.raw.zscore(live_queue.key("running"), job_id) - LEASE_MS <= live_queue.now_ms()


@pytest.mark.parametrize("limit", ["rate", "key_rate"])
def test_a_backlog_goes_on_at_its_rate(live_queue: LiveQueue, limit: str) -> None:
    live_queue.run(configure_queue(live_queue.name, {limit: 1 / 60}))
    live_queue.add_many(4, key="tenant")
    assert len(live_queue.claim(4)) == 1
    live_queue.sweep()

    set_clock_back(live_queue)
    live_queue.sweep()

    assert len(live_queue.claim(4)) == 1
    assert live_queue.claim(4) == ()


def test_a_delayed_job_keeps_its_due_time(live_queue: LiveQueue) -> None:
    job_id = live_queue.add(delay_ms=60_000)
    live_queue.sweep()
    set_clock_back(live_queue)
    due_at = live_queue.job(job_id).due_at

    live_queue.sweep()

    assert (live_queue.state(job_id), live_queue.job(job_id).due_at) == (JobState.SCHEDULED, due_at)


def test_reports_of_batches_and_checks_of_children_are_due(live_queue: LiveQueue) -> None:
    live_queue.add(delay_ms=60_000)
    live_queue.raw.hset(live_queue.key("meta"), mapping={"steps": 1, "check_at": live_queue.now_ms()})
    live_queue.raw.zadd(live_queue.key("reports"), {"batch": live_queue.now_ms()})
    live_queue.sweep()

    set_clock_back(live_queue)
    swept = live_queue.sweep()

    assert (swept.pending_forwards, swept.is_check_due) == (1, True)
    live_queue.raw.flushdb()  # the state is made up


def test_statistics_go_on_and_count_nothing_twice(live_queue: LiveQueue) -> None:
    bucket = live_queue.now_ms() // 10_000
    added, not_added = live_queue.key(f"stats:10:{bucket + 359}"), live_queue.key(f"stats:10:{bucket + 360}")
    for key in (added, not_added):
        live_queue.raw.hset(key, "completed", 1)
    live_queue.raw.hset(live_queue.key("meta"), "rolled", bucket + 360)

    live_queue.run(roll_up_call(live_queue.name))

    assert bucket <= int(live_queue.raw.hget(live_queue.key("meta"), "rolled")) <= live_queue.now_ms() // 10_000
    assert live_queue.raw.keys(live_queue.key("stats:10:*")) == [not_added.encode()]
    live_queue.raw.flushdb()  # the state is made up


def test_a_leader_that_is_gone_is_replaced(live_queue: LiveQueue) -> None:
    assert live_queue.run(elect_leader("alerts", holder="gone", ttl_ms=30_000)) == 1
    assert live_queue.run(elect_leader("alerts", holder="next", ttl_ms=30_000)) == 0

    for name in ("renewed_at", "expires_at"):
        live_queue.raw.hincrby("lf:{sys}:leader:alerts", name, HOUR_MS)

    assert live_queue.run(elect_leader("alerts", holder="next", ttl_ms=30_000)) == 2
