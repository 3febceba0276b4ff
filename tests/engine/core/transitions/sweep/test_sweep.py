"""tick: one bounded sweep, by any number of workers."""

import pytest

from leaseforge.core.transitions.actions.queues import pause_queue
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.core.transitions.sweep.calls import PoisonJob, check_idle_call, sweep_call
from leaseforge.features.statistics.history import roll_up_call
from leaseforge.model.validation import new_job
from tests.support.live_queue import LEASE_MS, LiveQueue


def test_a_sweep_of_a_queue_that_is_not_there_finds_nothing(live_queue: LiveQueue) -> None:
    ticked = live_queue.sweep()

    assert (ticked.recovered, ticked.dead, ticked.promoted, ticked.trimmed) == (0, 0, 0, 0)
    assert (ticked.next_due_ms, ticked.full) == (None, False)


def test_the_next_due_job_is_reported_whichever_set_it_waits_in(live_queue: LiveQueue) -> None:
    scheduled = live_queue.add(delay_ms=60_000)
    assert 30_000 < (live_queue.sweep().next_due_ms or 0) <= 60_000

    live_queue.add(priority=1)
    live_queue.settle(live_queue.claim_one(), Outcome.FAIL, error_kind="Broken", delay_ms=20_000)
    assert 10_000 < (live_queue.sweep().next_due_ms or 0) <= 20_000

    live_queue.make_due(scheduled, at_ms=live_queue.now_ms() + 9000)
    assert 0 < (live_queue.sweep().next_due_ms or 0) <= 9000


def test_only_a_repeated_call_gets_the_poison_jobs_of_its_earlier_tries(live_queue: LiveQueue) -> None:
    ids = live_queue.add_many(2)
    live_queue.claim(2)
    call = sweep_call(live_queue.name, max_recoveries=0, lease_cap_ms=LEASE_MS)
    for job_id in ids:
        live_queue.expire(job_id)
        live_queue.run(call)

    assert live_queue.sweep().poison == ()
    assert live_queue.run(call).poison == tuple(PoisonJob(job_id, "work", 1) for job_id in ids)
    [key] = live_queue.raw.scan_iter(live_queue.key("poison:*"))
    assert live_queue.raw.ttl(key) > 0


def test_follow_ups_that_wait_for_their_queues_are_counted(live_queue: LiveQueue) -> None:
    assert live_queue.sweep().pending_forwards == 0

    live_queue.add()
    there = new_job("next", queue="elsewhere")
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE, follow_ups=(there,))

    assert live_queue.sweep().pending_forwards == 1


def test_a_foreign_key_in_the_place_of_the_outbox_stops_no_sweep_and_does_not_go_unnoticed(
    live_queue: LiveQueue,
) -> None:
    job_id = live_queue.add(delay_ms=60_000)
    live_queue.raw.set("lf:{line}:outbox", "foreign")
    live_queue.make_due(job_id, at_ms=live_queue.now_ms() - 1)

    ticked = live_queue.sweep()

    assert (ticked.promoted, ticked.pending_forwards) == (1, 1)


def test_two_sweepers_recover_each_lease_once(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    live_queue.claim_one()
    live_queue.expire(job_id)

    assert [live_queue.sweep().recovered for _ in range(3)] == [1, 0, 0]

    assert live_queue.job(job_id).recoveries == 1


def test_a_token_that_a_dead_worker_took_along_is_put_back(live_queue: LiveQueue) -> None:
    live_queue.add()
    assert live_queue.take_wake_token()

    live_queue.sweep()

    assert live_queue.take_wake_token()


def test_no_token_is_put_where_nothing_waits(live_queue: LiveQueue) -> None:
    live_queue.add()
    live_queue.claim_one()
    live_queue.take_wake_token()

    live_queue.sweep()

    assert not live_queue.take_wake_token()


@pytest.mark.parametrize("paused", [True, False])
def test_a_token_is_put_back_only_while_jobs_can_be_claimed(live_queue: LiveQueue, paused: bool) -> None:
    live_queue.add()
    if paused:
        live_queue.run(pause_queue(live_queue.name))
    live_queue.take_wake_token()

    live_queue.sweep()

    assert live_queue.take_wake_token() is not paused


def test_there_is_never_more_than_one_token(live_queue: LiveQueue) -> None:
    for _ in range(3):
        live_queue.add()
        live_queue.sweep()
        live_queue.exchange(0)

    assert live_queue.snapshot().wake == 1


@pytest.mark.parametrize(
    ("state", "is_idle"),
    [
        ("completed", True),
        ("due in an hour", True),
        ("ready", False),
        ("running", False),
        ("due soon", False),
        ("retrying", False),
        ("follow-up", False),
        ("paused", False),
        ("schedules", False),
        ("reports", False),
        ("freed_keys", False),
        ("deleted", False),
        ("just completed", False),
        ("rolled up long ago", False),
        ("swept long ago", False),
        ("clock went back", False),
    ],
)
def test_a_queue_is_idle_only_if_its_sweep_can_wait(live_queue: LiveQueue, state: str, is_idle: bool) -> None:
    live_queue.add(delay_ms={"due soon": 3000, "due in an hour": 3_600_000}.get(state, 0))
    if state == "running":
        live_queue.claim_one()
    elif state == "retrying":
        live_queue.settle(live_queue.claim_one(), Outcome.FAIL, error_kind="Broken", delay_ms=3000)
    elif state not in ("ready", "due soon", "due in an hour"):
        follow_ups = (new_job("next", queue="elsewhere"),) if state == "follow-up" else ()
        live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE, follow_ups=follow_ups)
    if state == "paused":
        live_queue.run(pause_queue(live_queue.name))
    if state in ("schedules", "reports", "freed_keys", "deleted"):
        live_queue.raw.zadd(live_queue.key(state), {"entry": live_queue.now_ms()})
    if state != "just completed":
        live_queue.raw.delete(*live_queue.raw.keys(live_queue.key("stats:10:*")))
    rolled = live_queue.now_ms() // 10_000 - (3 if state == "rolled up long ago" else 0)
    full_sweep_at = live_queue.now_ms() + {"swept long ago": -30_000, "clock went back": 600_000}.get(state, 0)
    live_queue.raw.hset(
        live_queue.key("meta"), mapping={"rolled": rolled, "swept_at": 1, "full_sweep_at": full_sweep_at}
    )

    assert live_queue.run(check_idle_call(live_queue.name)) is is_idle
    assert (live_queue.raw.hget(live_queue.key("meta"), "swept_at") != b"1") is is_idle
    live_queue.raw.flushdb()  # the state is made up


def test_the_roll_up_of_a_server_does_not_replace_a_sweep(live_queue: LiveQueue) -> None:
    while live_queue.run(roll_up_call(live_queue.name)):
        pass
    assert not live_queue.run(check_idle_call(live_queue.name))

    live_queue.sweep()

    assert live_queue.run(check_idle_call(live_queue.name))


def test_sweeps_that_may_rest_do_nothing_after_one_that_left_nothing_due(live_queue: LiveQueue) -> None:
    job_id = live_queue.add(delay_ms=60_000)
    live_queue.sweep(rest_ms=30_000)
    live_queue.make_due(job_id)

    with live_queue.unchanged():
        assert live_queue.sweep(rest_ms=30_000).promoted == 0
    assert live_queue.sweep().promoted == 1


@pytest.mark.parametrize("reason", ["job is due", "limit was reached", "clock was set back"])
def test_rest_ends_early(live_queue: LiveQueue, reason: str) -> None:
    meta = live_queue.key("meta")
    ids = live_queue.add_many(2, delay_ms=20_000)
    if reason == "limit was reached":
        live_queue.make_due(*ids)
    live_queue.sweep(rest_ms=30_000, limit=1)
    if reason != "limit was reached":
        live_queue.make_due(ids[-1])
        live_queue.raw.hincrby(meta, "next_sweep_at", -20_001 if reason == "job is due" else 3_600_000)

    assert live_queue.sweep(rest_ms=30_000).promoted == 1
