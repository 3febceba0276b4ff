"""A key starts no more jobs than its rate allows, and none while it is paused."""

from datetime import UTC, datetime, timedelta

import pytest

from leaseforge import BadInput, QueueNotFound
from leaseforge.core.queries.held_keys import HeldKey, list_held_keys
from leaseforge.core.queries.queues import PausedKey, get_queue
from leaseforge.core.transitions.job_actions import cancel_job
from leaseforge.core.transitions.queue_actions import configure_queue, pause_key_call, pause_queue, resume_queue
from leaseforge.core.transitions.worker import Outcome
from leaseforge.model.jobs import JobState, ResultCode
from leaseforge.model.limits import MAX_PAUSED_KEYS
from tests.support.audit import audit_all

INTERVAL_MS = 100_000


@pytest.fixture
def line(live_queue):
    live_queue.run(configure_queue(live_queue.name, {}))
    yield live_queue
    audit_all(live_queue.raw, live_queue.name)


def set_rate(line, rate=1000 / INTERVAL_MS):
    line.run(configure_queue(line.name, {"key_rate": rate}))


def claimed_ids(line, want=10):
    return [job.id for job in line.claim(want)]


def test_each_key_starts_one_job_per_interval_and_jobs_without_a_key_have_no_rate(line):
    set_rate(line)
    a, b, free = (line.add_many(3, key=key) for key in ("a", "b", None))

    assert set(claimed_ids(line)) == {a[0], b[0], *free}
    assert claimed_ids(line) == []
    for turn in (1, 2):
        line.age_key_rates(INTERVAL_MS)
        assert set(claimed_ids(line)) == {a[turn], b[turn]}


def test_claim_tells_the_worker_how_long_all_keys_wait(line):
    set_rate(line)
    first, second = line.add_many(2, key="a")
    [running] = line.claim(5)
    line.settle(running, Outcome.COMPLETE)

    waiting = line.exchange(5)
    line.run(cancel_job(second, action_id="op"))

    assert (running.id, waiting.claimed, waiting.more) == (first, (), False)
    assert INTERVAL_MS / 2 < waiting.wait_ms <= INTERVAL_MS + 1
    assert line.exchange(5).wait_ms is None


def test_worker_without_a_free_slot_passes_the_timer_to_an_idle_one(line):
    set_rate(line)
    line.add_many(3, key="a")
    line.claim(5)
    line.age_key_rates(INTERVAL_MS)
    line.take_wake_token()

    line.claim(1)
    assert line.take_wake_token()
    assert line.exchange(1, run_id="idle").wait_ms
    assert not line.take_wake_token()


def test_idle_key_saves_up_no_starts(line):
    set_rate(line)
    line.add_many(5, key="a")
    line.claim(5)

    line.age_key_rates(10 * INTERVAL_MS)

    assert len(line.claim(5)) == 1


def test_busy_workers_do_not_turn_held_jobs_into_a_backlog(line):
    set_rate(line)
    line.add_many(5, key="a")
    line.claim(5)

    for _ in range(3):
        line.age_key_rates(INTERVAL_MS)
        line.sweep()

    assert line.size(JobState.READY) == 1


def test_held_jobs_take_turns_with_other_jobs_when_workers_are_short(line):
    set_rate(line)
    flood = line.add_many(20, key="a")
    order = claimed_ids(line)
    others = line.add_many(3)
    flood += line.add_many(2, key="a")

    for _ in range(30):
        line.age_key_rates(INTERVAL_MS)
        order += claimed_ids(line, 1)

    assert [job for job in order[:8] if job in others] == others
    assert [job for job in order if job in flood] == flood


def test_job_needs_both_a_slot_and_a_start(line):
    set_rate(line)
    _, second = line.add_many(2, key="a", key_limit=1)
    [running] = line.claim(5)

    line.age_key_rates(INTERVAL_MS)
    assert line.exchange(5).wait_ms is None
    line.settle(running, Outcome.COMPLETE)

    assert claimed_ids(line) == [second]


def test_removed_rate_frees_held_jobs_at_once(line):
    set_rate(line)
    jobs = line.add_many(3, key="a")
    line.claim(5)

    set_rate(line, None)

    assert claimed_ids(line) == jobs[1:]


def test_pause_holds_ready_future_and_due_jobs_without_a_claim(line):
    retried = line.add(key="acme")
    running = line.claim_one()
    line.add_many(450, key="acme")
    others = [line.add(key="other"), line.add()]

    line.run(pause_queue(line.name, key="acme", user="ada"))
    line.add(key="acme")
    line.settle(running, Outcome.FAIL, error_kind="Broken", delay_ms=60_000)
    line.make_due(retried)
    line.sweep()

    info = line.run(get_queue(line.name))
    assert set(line.ready()) == set(others)
    assert (info.paused, info.held, info.paused_keys) == (False, 452, (PausedKey("acme", 452, None, "ada"),))
    assert line.run(list_held_keys(line.name)).items == (HeldKey("acme", 452, 0, None, paused=True),)


def test_released_job_of_a_paused_key_does_not_start_again(line):
    line.add(key="acme")
    running = line.claim_one()
    line.run(pause_queue(line.name, key="acme"))

    line.settle(running, Outcome.RELEASE)

    answer = line.exchange(5)
    assert (answer.claimed, answer.more, answer.wait_ms) == ((), False, None)


def test_resumed_key_keeps_its_order_and_takes_turns_with_the_others(line):
    flood = line.add_many(600, key="acme")
    line.run(pause_queue(line.name, key="acme"))
    others = line.add_many(3, key="other")

    assert line.run(resume_queue(line.name, key="acme")) is ResultCode.OK
    line.sweep()
    flood.append(line.add(key="acme"))

    order = line.ready()
    assert [job for job in order[:7] if job in others] == others
    assert [job for job in order if job in flood] == flood
    assert line.run(resume_queue(line.name, key="acme")) is ResultCode.ALREADY_DONE
    assert not [field for field in line.snapshot().meta if field.startswith(("paused", "resumed"))]


def test_pauses_of_queue_and_key_are_independent(line):
    line.add(key="acme")
    line.run(pause_queue(line.name, key="acme"))
    line.run(pause_queue(line.name))

    line.run(resume_queue(line.name))

    assert claimed_ids(line) == []


def test_sweep_ends_a_pause_at_its_time(line):
    job = line.add(key="acme")
    until = datetime.now(UTC).replace(microsecond=0) + timedelta(hours=1)
    line.run(pause_queue(line.name, key="acme", until=until))
    line.sweep()
    assert line.run(get_queue(line.name)).paused_keys == (PausedKey("acme", 1, until, ""),)

    line.run(pause_key_call(line.name, "acme", until_ms=line.now_ms() - 1))
    assert line.run(get_queue(line.name)).paused_keys == ()
    line.sweep()

    assert line.ready() == [job]


def test_number_of_paused_keys_is_limited(line):
    for number in range(MAX_PAUSED_KEYS):
        line.run(pause_key_call(line.name, f"key {number}"))

    assert line.run(pause_queue(line.name, key="key 0")) is ResultCode.ALREADY_DONE
    with pytest.raises(BadInput, match="100 paused keys"):
        line.run(pause_queue(line.name, key="one more"))


@pytest.mark.parametrize("action", [pause_queue, resume_queue])
def test_invalid_key_or_queue_is_refused_and_never_means_the_whole_queue(line, action):
    for key in ("", 7, "a\nb", "x" * 257):
        with pytest.raises(BadInput, match="key"):
            line.run(action(line.name, key=key))
    with pytest.raises(QueueNotFound):
        line.run(action("unknown", key="acme"))
