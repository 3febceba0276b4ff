"""Overlap policies together with waits, retries, pauses and expiry."""

from functools import partial

import pytest

from leaseforge import JobState, Schedule
from leaseforge.core.transitions.actions.jobs import cancel_job, delete_job
from leaseforge.core.transitions.actions.queues import configure_queue, pause_queue, resume_queue
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.schedules.actions import delete_schedule, get_schedule, save_schedule
from leaseforge.features.schedules.calls import NewRun
from leaseforge.features.schedules.firing import record_run, run_id
from leaseforge.model.steps import StepKind, Wait
from leaseforge.model.validation import new_job
from tests.support.audit import audit_all

HOUR_MS = 3_600_000
KEY = "schedule:sync"
SLEEP = {"outcome": Outcome.SUSPEND, "wait": Wait(StepKind.SLEEP, "nap", HOUR_MS)}
RETRY = {"outcome": Outcome.SNOOZE, "delay_ms": HOUR_MS}


@pytest.fixture
def live_queue(live_queue):
    yield live_queue
    audit_all(live_queue.raw, live_queue.name)


def save(live_queue, overlap, **options):
    job = new_job("work", queue=live_queue.name, **options)
    live_queue.run(save_schedule("sync", job, Schedule("@daily", overlap=overlap)))


def fire(live_queue, *, late_ms=0):
    """Returns the id of the new run."""
    info, now_ms = live_queue.run(get_schedule("sync")), live_queue.now_ms()
    run = NewRun(run_id(info, info.rev), now_ms - late_ms, now_ms + HOUR_MS)
    assert live_queue.run(record_run(info, run)) == "enqueued"
    return run.id


def start_and_wait(live_queue, wait=SLEEP):
    """Returns the ids of a run that waits, and of two runs behind it."""
    save(live_queue, "queue")
    first = fire(live_queue)
    live_queue.settle(live_queue.claim_one(), **wait)
    later = [fire(live_queue), fire(live_queue)]
    assert live_queue.claim(5) == ()
    return first, *later


@pytest.mark.parametrize("wait", [SLEEP, RETRY], ids=["sleep", "retry"])
def test_queued_run_starts_only_after_the_one_before_has_ended(live_queue, wait):
    first, second, _ = start_and_wait(live_queue, wait)
    live_queue.audit()

    live_queue.make_due(first)
    [resumed] = live_queue.claim(5)
    live_queue.settle(resumed, Outcome.COMPLETE)

    assert [resumed.id, *(claim.id for claim in live_queue.claim(5))] == [first, second]


@pytest.mark.parametrize("is_held", [False, True])
@pytest.mark.parametrize("end", [partial(cancel_job, action_id="one"), delete_job], ids=["cancel", "delete"])
def test_waiting_run_frees_the_key_when_an_operator_ends_it(live_queue, end, is_held):
    first, second, _ = start_and_wait(live_queue)
    if is_held:
        live_queue.run(pause_queue(live_queue.name, key=KEY))
        live_queue.make_due(first)
        assert live_queue.claim(5) == ()

    live_queue.run(end(first))
    live_queue.run(resume_queue(live_queue.name, key=KEY))

    assert [claim.id for claim in live_queue.claim(5)] == [second]


@pytest.mark.parametrize("cause", ["pause", "rate"])
def test_started_run_that_was_held_continues_before_the_others(live_queue, cause):
    first, *_ = start_and_wait(live_queue)
    is_pause = cause == "pause"
    live_queue.run(
        pause_queue(live_queue.name, key=KEY) if is_pause else configure_queue(live_queue.name, {"key_rate": 0.01})
    )
    live_queue.make_due(first)
    assert live_queue.claim(5) == ()

    live_queue.run(resume_queue(live_queue.name, key=KEY))

    assert [claim.id for claim in live_queue.claim(5)] == [first]


def test_run_whose_record_is_lost_does_not_block_for_good(live_queue):
    save(live_queue, "queue")
    live_queue.raw.sadd(live_queue.key(f"slots:{KEY}"), "lost")
    run = fire(live_queue)

    assert live_queue.claim_one().id == run


def test_claim_does_not_bring_a_deleted_schedule_back(live_queue):
    save(live_queue, "queue")
    fire(live_queue)
    live_queue.run(delete_schedule("sync"))

    live_queue.claim_one()

    assert not live_queue.raw.exists(live_queue.key(KEY))


@pytest.mark.parametrize("key", ["acme", KEY])
def test_other_jobs_free_their_slots_at_a_wait(live_queue, key):
    live_queue.run(configure_queue(live_queue.name, {"max_running": 1}))
    _, second = live_queue.add_many(2, key=key, key_limit=1)

    live_queue.settle(live_queue.claim_one(), **SLEEP)

    assert live_queue.claim_one().id == second


def test_late_run_expires_from_its_due_time(live_queue):
    save(live_queue, "allow", expires_ms=HOUR_MS)
    too_late, in_time = fire(live_queue, late_ms=HOUR_MS), fire(live_queue, late_ms=HOUR_MS // 2)

    [claim] = live_queue.claim(5)

    assert (claim.id, live_queue.job(too_late).reason) == (in_time, "expired")
    assert claim.expires_in_ms <= HOUR_MS // 2


def test_expired_run_causes_no_skip(live_queue):
    save(live_queue, "skip", expires_ms=HOUR_MS)
    fire(live_queue, late_ms=HOUR_MS)

    run = fire(live_queue)

    assert [claim.id for claim in live_queue.claim(5)] == [run]


def test_run_that_is_due_after_an_outage_only_asks_the_running_one_to_stop(live_queue):
    save(live_queue, "replace")
    first = fire(live_queue)
    claimed = live_queue.claim_one()
    live_queue.expire(first)

    fire(live_queue)

    assert live_queue.renew(claimed) == ("cancelled",)


def test_expired_run_replaces_nothing(live_queue):
    save(live_queue, "replace", expires_ms=HOUR_MS)
    first = fire(live_queue)

    fire(live_queue, late_ms=HOUR_MS)
    assert live_queue.state(first) is JobState.READY
    fire(live_queue)
    assert live_queue.state(first) is JobState.CANCELLED
