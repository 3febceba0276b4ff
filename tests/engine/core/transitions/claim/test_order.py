"""The ordered jobs of a key run one at a time, in the order of their enqueue. tests/model has the random runs."""

from datetime import UTC, datetime

import pytest

from leaseforge.core.queries.held_keys import list_held_keys
from leaseforge.core.transitions.actions.jobs import cancel_job, promote_job, retry_job
from leaseforge.core.transitions.outbox.follow_ups import forward_follow_ups
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.retry_policy import Continue, revision_of
from leaseforge.model.validation import new_job
from tests.support.audit import audit_all
from tests.support.bulk_rounds import Runner
from tests.support.live_queue import LiveQueue

pytestmark = pytest.mark.slow

ORDERED = {"key": "acme", "ordered": True}
LINE = "slots:acme\norder"
BLOCKED = "slots:\nblocked"


@pytest.fixture
def live_queue(live_queue):
    yield live_queue
    audit_all(live_queue.raw, live_queue.name)


def run_all(live_queue):
    """Completes jobs while any starts, and fails if two start together. Returns their ids."""
    ids = []
    while claimed := live_queue.claim(10) or live_queue.claim(10):
        [job] = claimed
        live_queue.settle(job, Outcome.COMPLETE)
        ids.append(job.id)
    return ids


@pytest.mark.parametrize("outcome", [Outcome.FAIL, Outcome.SNOOZE, Outcome.CRASH, Outcome.RELEASE, Outcome.SUSPEND])
def test_job_stays_first_until_it_ends(live_queue, outcome):
    ids = live_queue.add_many(3, **ORDERED)
    [first] = live_queue.claim(3)

    live_queue.settle(first, outcome)
    live_queue.make_due(first.id)

    assert run_all(live_queue) == ids


def test_delayed_job_blocks_only_the_later_ordered_jobs_of_its_key(live_queue):
    delayed, urgent = live_queue.add(**ORDERED, delay_ms=60_000), live_queue.add(**ORDERED, priority=9)
    unordered = live_queue.add_many(2, key="acme", key_limit=1)
    assert run_all(live_queue) == unordered
    other = live_queue.add(key="ada", ordered=True)
    live_queue.run(promote_job(urgent, action_id="op"))

    assert run_all(live_queue) == [other]
    assert [key.first_job for key in live_queue.run(list_held_keys(live_queue.name)).items] == [delayed]
    live_queue.run(cancel_job(delayed, action_id="op"))
    assert run_all(live_queue) == [urgent]


def test_dead_job_frees_its_key_and_returns_behind_the_job_that_has_started(live_queue):
    dead, started, last = live_queue.add_many(3, **ORDERED)
    live_queue.kill(dead)
    live_queue.settle(live_queue.claim_one(), Outcome.RELEASE)

    live_queue.run(retry_job(dead, action_id="op"))

    assert run_all(live_queue) == [started, dead, last]


def test_expired_job_and_duplicate_take_no_place(live_queue):
    live_queue.add(**ORDERED, expires_at=datetime(2020, 1, 1, tzinfo=UTC))
    first, second, _ = (live_queue.add(**ORDERED, unique_key=name) for name in "aba")

    assert run_all(live_queue) == [first, second]


def test_numbers_keep_rising_if_the_clock_goes_back(live_queue):
    tomorrow_us = (live_queue.now_ms() + 86_400_000) * 1000
    live_queue.add(**ORDERED, order=tomorrow_us)
    live_queue.claim_one()

    assert [live_queue.job(job).order - tomorrow_us for job in live_queue.add_many(2, **ORDERED)] == [1, 2]


def test_follow_ups_join_the_end_when_they_arrive(live_queue, redis_url):
    follow_ups = tuple(new_job("work", queue=live_queue.name, **ORDERED) for _ in range(5))
    with LiveQueue(redis_url, "other") as other:
        other.add()
        other.settle(other.claim_one(), Outcome.COMPLETE, follow_ups=follow_ups)
    earlier = live_queue.add(**ORDERED)

    live_queue.run(forward_follow_ups("other"))

    assert run_all(live_queue) == [earlier, *(job.id for job in follow_ups)]


def test_moved_jobs_keep_order_and_cost(live_queue, redis_url):
    ids = [live_queue.add(**ORDERED, priority=number, cost=7) for number in range(6)]
    live_queue.settle(live_queue.claim_one(), Outcome.FAIL, delay_ms=60_000)

    Runner(live_queue).do("move")

    with LiveQueue(redis_url, "other") as other:
        other.make_due(ids[0])
        assert run_all(other) == ids
        assert {other.job(job).cost for job in ids} == {7}


def test_claims_remove_the_ended_jobs_that_an_earlier_release_left_in_the_line(live_queue):
    live_queue.raw.zadd(live_queue.key(LINE), {f"ended {number}": number for number in range(1, 350)})
    ids = live_queue.add_many(2, **ORDERED)

    assert run_all(live_queue) + run_all(live_queue) == ids


def test_damaged_line_stops_no_job(live_queue):
    with live_queue.planted(LINE, b"foreign"):
        ids = live_queue.add_many(3, **ORDERED)

        assert run_all(live_queue) == ids


def test_first_job_that_expires_before_it_is_due_frees_its_line(live_queue):
    delayed, second = live_queue.add(**ORDERED, delay_ms=60_000), live_queue.add(**ORDERED)
    assert run_all(live_queue) == []

    live_queue.raw.hset(live_queue.record_key(delayed), "expires_at", 1)
    live_queue.sweep()

    assert run_all(live_queue) == [second]


def test_first_job_whose_record_was_destroyed_frees_its_line_when_its_lease_ends(live_queue):
    first, *others = live_queue.add_many(3, **ORDERED)
    live_queue.claim(3)
    live_queue.raw.delete(live_queue.record_key(first))
    live_queue.sweep()
    assert run_all(live_queue) == []

    live_queue.expire(first)
    live_queue.sweep()

    assert run_all(live_queue) == others


def test_hourly_check_of_held_jobs_keeps_the_time_since_which_their_line_is_blocked(live_queue):
    first, second, expired = live_queue.add(**ORDERED, delay_ms=60_000), *live_queue.add_many(2, **ORDERED)
    plain = live_queue.add(delay_ms=60_000)
    assert run_all(live_queue) == []
    live_queue.raw.zadd(live_queue.key(BLOCKED), {"acme": 1}, xx=True)
    live_queue.raw.hset(live_queue.record_key(expired), "expires_at", 1)

    live_queue.make_due(second, expired, plain)

    assert run_all(live_queue) == [plain]
    assert live_queue.raw.zscore(live_queue.key(BLOCKED), "acme") == 1
    assert live_queue.job(expired).reason == "expired"
    live_queue.make_due(first)
    assert run_all(live_queue) == [first, second]


def test_line_that_piled_up_does_not_pass_the_jobs_of_healthy_keys(live_queue):
    live_queue.add_many(30, **ORDERED)
    [first] = live_queue.claim(30)
    for _ in range(40):
        live_queue.add(key="ada")
        live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)
    healthy = live_queue.add(key="ada")

    live_queue.settle(first, Outcome.COMPLETE)
    started = []
    for _ in range(2):
        started.append(live_queue.claim_one())
        live_queue.settle(started[-1], Outcome.COMPLETE)

    assert healthy in [job.id for job in started]


def fail_and_wait(live_queue, job):
    live_queue.settle(job, Outcome.FAIL, delay_ms=60_000)
    live_queue.make_due(job.id)


def fail_and_run_now(live_queue, job):
    live_queue.settle(job, Outcome.FAIL, delay_ms=60_000)
    live_queue.run(promote_job(job.id, action_id=job.token))


def die_and_retry(live_queue, job):
    live_queue.settle(job, Outcome.FAIL, max_attempts=1)
    live_queue.run(retry_job(job.id, action_id=job.token))


def continue_at_once(live_queue, job):
    live_queue.settle(job, Outcome.CONTINUE, revision=revision_of(Continue()))


@pytest.mark.parametrize("come_back", [fail_and_wait, fail_and_run_now, die_and_retry, continue_at_once])
def test_first_job_of_a_line_comes_back_at_the_next_turn_and_starves_no_other_key(live_queue, come_back):
    first = live_queue.add(**ORDERED)
    for _ in range(60):
        live_queue.add(**ORDERED)
        live_queue.add(key="ada")
    turns = ""

    while len(turns) < 30:
        [job] = live_queue.claim(1)
        turns += "L" if job.id == first else "o"
        come_back(live_queue, job) if job.id == first else live_queue.settle(job, Outcome.COMPLETE)

    assert "oooo" not in turns
    assert "LLL" not in turns
