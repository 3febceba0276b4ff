"""A key starts no more jobs than its rate allows, and none while it is paused."""

from datetime import UTC, datetime, timedelta
from unittest.mock import ANY

import pytest

from leaseforge import BadInput, QueueNotFound
from leaseforge.core.queries.held_keys import HeldKey, list_held_keys
from leaseforge.core.queries.queues import PausedKey, get_queue
from leaseforge.core.transitions.actions.jobs import cancel_job
from leaseforge.core.transitions.actions.queues import configure_queue, pause_key_call, pause_queue, resume_queue
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.limits import MAX_PAUSED_KEYS
from leaseforge.model.states import JobState, ResultCode
from tests.support.audit import audit_all

pytestmark = pytest.mark.slow

INTERVAL_MS = 100_000


@pytest.fixture
def live_queue(live_queue):
    live_queue.run(configure_queue(live_queue.name, {}))
    yield live_queue
    audit_all(live_queue.raw, live_queue.name)


def set_rate(live_queue, rate=1000 / INTERVAL_MS):
    live_queue.run(configure_queue(live_queue.name, {"key_rate": rate}))


def claimed_ids(live_queue, want=10):
    return [job.id for job in live_queue.claim(want)]


def test_each_key_starts_one_job_per_interval_and_jobs_without_a_key_have_no_rate(live_queue):
    set_rate(live_queue)
    a, b, free = (live_queue.add_many(3, key=key) for key in ("a", "b", None))

    assert set(claimed_ids(live_queue)) == {a[0], b[0], *free}
    assert claimed_ids(live_queue) == []
    for turn in (1, 2):
        live_queue.age_key_rates(INTERVAL_MS)
        assert set(claimed_ids(live_queue)) == {a[turn], b[turn]}


def test_claim_returns_how_long_all_keys_wait(live_queue):
    set_rate(live_queue)
    first, second = live_queue.add_many(2, key="a")
    [running] = live_queue.claim(5)
    live_queue.settle(running, Outcome.COMPLETE)

    waiting = live_queue.exchange(5)
    live_queue.run(cancel_job(second, action_id="op"))

    assert (running.id, waiting.claimed, waiting.more) == (first, (), False)
    assert INTERVAL_MS / 2 < waiting.wait_ms <= INTERVAL_MS + 1
    assert live_queue.exchange(5).wait_ms is None


def test_worker_without_a_free_slot_wakes_an_idle_one_when_its_timer_ends(live_queue):
    set_rate(live_queue)
    live_queue.add_many(3, key="a")
    assert live_queue.exchange(5).wait_ms
    live_queue.take_wake_token()
    live_queue.age_key_rates(INTERVAL_MS)

    assert live_queue.exchange(0).more == 1
    assert live_queue.take_wake_token()
    assert live_queue.exchange(1, run_id="idle").wait_ms


def test_idle_key_saves_up_no_starts(live_queue):
    set_rate(live_queue)
    live_queue.add_many(5, key="a")
    live_queue.claim(5)

    live_queue.age_key_rates(10 * INTERVAL_MS)

    assert len(live_queue.claim(5)) == 1


def test_busy_workers_do_not_turn_held_jobs_into_a_backlog(live_queue):
    set_rate(live_queue)
    live_queue.add_many(5, key="a")
    live_queue.claim(5)

    for _ in range(3):
        live_queue.age_key_rates(INTERVAL_MS)
        live_queue.sweep()

    assert live_queue.size(JobState.READY) == 1


def test_held_jobs_take_turns_with_other_jobs_when_workers_are_short(live_queue):
    set_rate(live_queue)
    flood = live_queue.add_many(20, key="a")
    order = claimed_ids(live_queue)
    others = live_queue.add_many(3)
    flood += live_queue.add_many(2, key="a")

    for _ in range(30):
        live_queue.age_key_rates(INTERVAL_MS)
        order += claimed_ids(live_queue, 1)

    assert [job for job in order[:8] if job in others] == others
    assert [job for job in order if job in flood] == flood


def test_job_needs_both_a_slot_and_a_start(live_queue):
    set_rate(live_queue)
    _, second = live_queue.add_many(2, key="a", key_limit=1)
    [running] = live_queue.claim(5)

    live_queue.age_key_rates(INTERVAL_MS)
    assert live_queue.exchange(5).wait_ms is None
    live_queue.settle(running, Outcome.COMPLETE)

    assert claimed_ids(live_queue) == [second]


def test_removed_rate_frees_held_jobs_at_once(live_queue):
    set_rate(live_queue)
    jobs = live_queue.add_many(3, key="a")
    live_queue.claim(5)

    set_rate(live_queue, None)

    assert claimed_ids(live_queue) == jobs[1:]


def test_pause_holds_ready_future_and_due_jobs_without_a_claim(live_queue):
    retried = live_queue.add(key="acme")
    running = live_queue.claim_one()
    live_queue.add_many(450, key="acme")
    others = [live_queue.add(key="other"), live_queue.add()]

    live_queue.run(pause_queue(live_queue.name, key="acme", user="ada"))
    live_queue.add(key="acme")
    live_queue.settle(running, Outcome.FAIL, error_kind="Broken", delay_ms=60_000)
    live_queue.make_due(retried)
    live_queue.sweep()

    info = live_queue.run(get_queue(live_queue.name))
    assert set(live_queue.ready()) == set(others)
    assert (info.paused, info.held, info.paused_keys) == (False, 452, (PausedKey("acme", 452, None, "ada", ANY),))
    assert live_queue.run(list_held_keys(live_queue.name)).items == (HeldKey("acme", 452, 0, None, paused=True),)


def test_released_job_of_a_paused_key_does_not_start_again(live_queue):
    live_queue.add(key="acme")
    running = live_queue.claim_one()
    live_queue.run(pause_queue(live_queue.name, key="acme"))

    live_queue.settle(running, Outcome.RELEASE)

    answer = live_queue.exchange(5)
    assert (answer.claimed, answer.more, answer.wait_ms) == ((), False, None)


def test_resumed_key_keeps_its_order_and_takes_turns_with_the_others(live_queue):
    flood = live_queue.add_many(600, key="acme")
    live_queue.run(pause_queue(live_queue.name, key="acme"))
    others = live_queue.add_many(3, key="other")

    assert live_queue.run(resume_queue(live_queue.name, key="acme")) is ResultCode.OK
    live_queue.sweep()
    flood.append(live_queue.add(key="acme"))

    order = live_queue.ready()
    assert [job for job in order[:7] if job in others] == others
    assert [job for job in order if job in flood] == flood
    assert live_queue.run(resume_queue(live_queue.name, key="acme")) is ResultCode.ALREADY_DONE
    assert not [field for field in live_queue.snapshot().meta if field.startswith(("paused", "resumed"))]


def test_pauses_of_queue_and_key_are_independent(live_queue):
    live_queue.add(key="acme")
    live_queue.run(pause_queue(live_queue.name, key="acme"))
    live_queue.run(pause_queue(live_queue.name))

    live_queue.run(resume_queue(live_queue.name))

    assert claimed_ids(live_queue) == []


def test_sweep_ends_a_pause_at_its_time(live_queue):
    job = live_queue.add(key="acme")
    until = datetime.now(UTC).replace(microsecond=0) + timedelta(hours=1)
    live_queue.run(pause_queue(live_queue.name, key="acme", until=until))
    live_queue.sweep()
    assert live_queue.run(get_queue(live_queue.name)).paused_keys == (PausedKey("acme", 1, until, "", ANY),)

    live_queue.run(pause_key_call(live_queue.name, "acme", until_ms=live_queue.now_ms() - 1))
    assert live_queue.run(get_queue(live_queue.name)).paused_keys == ()
    live_queue.sweep()

    assert live_queue.ready() == [job]


def test_number_of_paused_keys_is_limited(live_queue):
    for number in range(MAX_PAUSED_KEYS):
        live_queue.run(pause_key_call(live_queue.name, f"key {number}"))

    assert live_queue.run(pause_queue(live_queue.name, key="key 0")) is ResultCode.ALREADY_DONE
    with pytest.raises(BadInput, match="100 paused keys"):
        live_queue.run(pause_queue(live_queue.name, key="one more"))


@pytest.mark.parametrize("action", [pause_queue, resume_queue])
def test_invalid_key_or_queue_is_refused_and_never_means_the_whole_queue(live_queue, action):
    for key in ("", 7):
        with pytest.raises(BadInput, match="key"):
            live_queue.run(action(live_queue.name, key=key))
    with pytest.raises(QueueNotFound):
        live_queue.run(action("unknown", key="acme"))
