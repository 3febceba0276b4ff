"""Keys take turns, and no key runs more jobs than its limit."""

from collections.abc import Callable
from typing import Any

import pytest

from leaseforge import Context, task
from leaseforge.core.queries.held_keys import HeldKey, list_held_keys
from leaseforge.core.queries.queues import get_queue
from leaseforge.core.transitions.actions.jobs import cancel_job, delete_job, promote_job, restore_job, retry_job
from leaseforge.core.transitions.actions.queues import configure_queue, purge_queue
from leaseforge.core.transitions.settle.settlements import Outcome
from tests.support.audit import audit_all
from tests.support.live_queue import LiveQueue


def claimed_ids(live_queue: LiveQueue, want: int = 10) -> list[str]:
    return [job.id for job in live_queue.claim(want)]


@task(key=lambda order: order["customer"], key_limit=2)
def charge(ctx: Context, order: dict[str, str]) -> None: ...


@pytest.mark.parametrize(
    ("options", "expected"), [({}, ("acme", 2)), ({"key": "own"}, ("own", 2)), ({"key_limit": 5}, ("acme", 5))]
)
def test_options_of_a_job_override_its_task(options: dict[str, Any], expected: tuple[str, int]) -> None:
    job = charge.job({"customer": "acme"}, **options)
    assert (job.key, job.key_limit) == expected


@pytest.mark.parametrize(("flood_key", "other_key"), [("a", "b"), (None, "b"), ("a", None)])
def test_later_jobs_take_turns_with_a_flood(
    live_queue: LiveQueue, flood_key: str | None, other_key: str | None
) -> None:
    flood = live_queue.add_many(20, key=flood_key)
    others = live_queue.add_many(3, key=other_key)
    flood.append(live_queue.add(key=flood_key))

    order = live_queue.ready()

    assert [job for job in order[:7] if job in others] == others
    assert [job for job in order if job in flood] == flood


def test_due_promoted_and_retried_jobs_take_turns(live_queue: LiveQueue) -> None:
    live_queue.kill(dead := live_queue.add(key="b"))
    due, promoted = (live_queue.add(key=key, delay_ms=60_000) for key in "cd")
    live_queue.add_many(20, key="a")

    live_queue.make_due(due)
    live_queue.run(promote_job(promoted, action_id="op"))
    live_queue.run(retry_job(dead, action_id="op"))

    assert {dead, due, promoted} < set(claimed_ids(live_queue, 5))


def test_a_stream_of_new_keys_does_not_starve_an_old_key(live_queue: LiveQueue) -> None:
    *_, last = live_queue.add_many(3, key="old")
    for number in range(7):
        live_queue.add(key=f"new-{number}")
        live_queue.claim_one()
    assert live_queue.state(last) == "running"


def test_turns_end_a_day_after_the_last_key(live_queue: LiveQueue) -> None:
    live_queue.add_many(5, key="a")
    live_queue.raw.hset(live_queue.key("meta"), "keyed_at", live_queue.now_ms() - 86_400_001)
    assert live_queue.add() == live_queue.ready()[-1]


def test_purge_keeps_a_newer_job_with_an_early_turn(live_queue: LiveQueue) -> None:
    live_queue.add_many(5, key="a")
    newer = live_queue.add(key="b")
    live_queue.run(purge_queue(live_queue.name, sequence=5, as_of_ms=live_queue.now_ms()))
    assert live_queue.ready() == [newer]


def test_one_claim_holds_a_flood_and_takes_the_jobs_behind_it(live_queue: LiveQueue) -> None:
    flood = live_queue.add_many(100, key="a", key_limit=2, priority=1)
    other = live_queue.add()

    claimed = live_queue.claim(3)

    assert [(job.id, job.has_key_limit) for job in claimed] == [(flood[0], True), (flood[1], True), (other, False)]
    assert live_queue.job(flood[2]).waits_for == "key"
    assert live_queue.run(get_queue(live_queue.name)).held == 98
    assert live_queue.run(list_held_keys(live_queue.name)).items == (HeldKey("a", held=98, running=2, limit=2),)


@pytest.mark.parametrize("outcome", [Outcome.COMPLETE, Outcome.FAIL, Outcome.CRASH, Outcome.CANCELLED, None])
def test_the_end_of_an_attempt_frees_its_slot_and_wakes_a_worker(
    live_queue: LiveQueue, outcome: Outcome | None
) -> None:
    _, second, _ = live_queue.add_many(3, key="a", key_limit=1)
    [running] = live_queue.claim(3)
    live_queue.take_wake_token()

    if outcome is None:
        live_queue.expire(running.id)
        live_queue.sweep(max_recoveries=0)
    else:
        live_queue.settle(running, outcome, delay_ms=60_000)

    assert live_queue.take_wake_token()
    assert live_queue.ready() == [second]


@pytest.mark.parametrize(
    "act",
    [
        lambda live_queue, job: live_queue.make_due(job),
        lambda live_queue, job: live_queue.run(promote_job(job, action_id="op")),
        lambda live_queue, job: (live_queue.run(delete_job(job)), live_queue.run(restore_job(job, action_id="op"))),
    ],
    ids=["deadline", "run now", "restore"],
)
def test_a_held_job_keeps_its_limit_and_place(live_queue: LiveQueue, act: Callable[[LiveQueue, str], Any]) -> None:
    _, second, _ = live_queue.add_many(3, key="a", key_limit=1)
    [running] = live_queue.claim(3)

    act(live_queue, second)

    assert claimed_ids(live_queue) == []
    live_queue.settle(running, Outcome.COMPLETE)
    assert claimed_ids(live_queue) == [second]
    audit_all(live_queue.raw, live_queue.name)


@pytest.mark.parametrize(("own", "of_queue", "running"), [(None, 2, 2), (4, 2, 2), (2, 4, 4), (1, 4, 1)])
def test_the_queue_limit_applies_to_stored_jobs(
    live_queue: LiveQueue, own: int | None, of_queue: int, running: int
) -> None:
    live_queue.add_many(6, key="a", key_limit=own)
    live_queue.claim_one()
    live_queue.run(configure_queue(live_queue.name, {"key_limit": of_queue}))
    assert 1 + len(live_queue.claim(10)) == running


def test_large_floods_are_held_and_returned_in_several_calls(live_queue: LiveQueue) -> None:
    live_queue.run(configure_queue(live_queue.name, {"key_limit": 1}))
    flood = live_queue.add_many(520, key="a")
    assert [live_queue.exchange(2).more > 0 for _ in range(2)] == [True, False]

    live_queue.run(configure_queue(live_queue.name, {"key_limit": None}))
    assert live_queue.run(get_queue(live_queue.name)).held == 19
    live_queue.sweep()

    assert live_queue.ready() == flood[1:]


def test_a_cancelled_job_passes_the_free_slot_on(live_queue: LiveQueue) -> None:
    _, second, third = live_queue.add_many(3, key="a", key_limit=1)
    live_queue.settle(live_queue.claim(3)[0], Outcome.COMPLETE)
    live_queue.run(cancel_job(second, action_id="op"))
    assert claimed_ids(live_queue) == [third]


def test_a_destroyed_record_does_not_block_its_key(live_queue: LiveQueue) -> None:
    first, second = live_queue.add_many(2, key="a", key_limit=1)
    live_queue.claim_one()
    live_queue.raw.hdel(live_queue.record_key(first), "key")
    live_queue.expire(first)
    live_queue.sweep(max_recoveries=0)
    assert claimed_ids(live_queue) == [second]


@pytest.mark.parametrize("name", ["turns", "slots:a", "held:a", "held_keys", "freed_keys"])
def test_all_jobs_run_if_a_key_has_the_wrong_type(live_queue: LiveQueue, name: str) -> None:
    with live_queue.planted(name, b"foreign"):
        jobs = live_queue.add_many(3, key="a", key_limit=1)
        while claimed := live_queue.claim(3):
            for job in claimed:
                live_queue.settle(job, Outcome.COMPLETE)
            live_queue.make_due(*jobs)
    assert {live_queue.state(job) for job in jobs} == {"completed"}


def test_purge_deletes_the_held_jobs_that_were_counted(live_queue: LiveQueue) -> None:
    delayed = live_queue.add_many(201, key="a", delay_ms=600_000)
    flood = live_queue.add_many(205, key="a", key_limit=1)
    [running] = live_queue.claim(2)
    shown = live_queue.run(get_queue(live_queue.name))
    newer = live_queue.add(key="a", key_limit=1)
    assert claimed_ids(live_queue) == []
    live_queue.settle(running, Outcome.COMPLETE)

    purged = live_queue.run(purge_queue(live_queue.name, sequence=shown.sequence, as_of_ms=shown.as_of_ms))

    assert purged.removed == shown.held == 204
    assert claimed_ids(live_queue) == [newer]
    assert live_queue.raw.zcard(live_queue.key("scheduled")) == len(delayed)
    live_queue.run(restore_job(flood[-1], action_id="undo"))
    assert live_queue.ready() == [flood[-1]]
    audit_all(live_queue.raw, live_queue.name)
