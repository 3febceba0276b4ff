"""Keys take turns, and no key runs more jobs than its limit."""

from collections.abc import Callable
from typing import Any

import pytest

from leaseforge import BadInput, Context, named_job, task
from leaseforge.queries.held_keys import HeldKey, list_held_keys
from leaseforge.queries.queues import get_queue
from leaseforge.transitions.operator import (
    cancel_job,
    configure_queue,
    delete_job,
    promote_job,
    purge_queue,
    restore_job,
    retry_job,
)
from leaseforge.transitions.worker import Outcome
from tests.support.audit import audit_all
from tests.support.live_queue import LiveQueue


def claimed_ids(line: LiveQueue, want: int = 10) -> list[str]:
    return [job.id for job in line.claim(want)]


@task(key=lambda order: order["customer"], key_limit=2)
def charge(ctx: Context, order: dict[str, str]) -> None: ...


@pytest.mark.parametrize(
    ("options", "expected"), [({}, ("acme", 2)), ({"key": "own"}, ("own", 2)), ({"key_limit": 5}, ("acme", 5))]
)
def test_options_of_a_job_override_its_task(options: dict[str, Any], expected: tuple[str, int]) -> None:
    job = charge.job({"customer": "acme"}, **options)
    assert (job.key, job.key_limit) == expected


@pytest.mark.parametrize("options", [{"key": ""}, {"key": 7}, {"key_limit": 1}, {"key": "a", "key_limit": 0}])
def test_invalid_keys_and_limits_are_refused(options: dict[str, Any]) -> None:
    with pytest.raises(BadInput, match="key"):
        named_job("work", **options)


@pytest.mark.parametrize(("flood_key", "other_key"), [("a", "b"), (None, "b"), ("a", None)])
def test_later_jobs_take_turns_with_a_flood(line: LiveQueue, flood_key: str | None, other_key: str | None) -> None:
    flood = line.add_many(20, key=flood_key)
    others = line.add_many(3, key=other_key)
    flood.append(line.add(key=flood_key))

    order = line.ready()

    assert [job for job in order[:7] if job in others] == others
    assert [job for job in order if job in flood] == flood


def test_due_promoted_and_retried_jobs_take_turns(line: LiveQueue) -> None:
    line.kill(dead := line.add(key="b"))
    due, promoted = (line.add(key=key, delay_ms=60_000) for key in "cd")
    line.add_many(20, key="a")

    line.make_due(due)
    line.run(promote_job(promoted, action_id="op"))
    line.run(retry_job(dead, action_id="op"))

    assert {dead, due, promoted} < set(claimed_ids(line, 5))


def test_a_stream_of_new_keys_does_not_starve_an_old_key(line: LiveQueue) -> None:
    *_, last = line.add_many(3, key="old")
    for number in range(7):
        line.add(key=f"new-{number}")
        line.claim_one()
    assert line.state(last) == "running"


def test_turns_end_a_day_after_the_last_key(line: LiveQueue) -> None:
    line.add_many(5, key="a")
    line.raw.hset(line.key("meta"), "keyed_at", line.now_ms() - 86_400_001)
    assert line.add() == line.ready()[-1]


def test_purge_keeps_a_newer_job_with_an_early_turn(line: LiveQueue) -> None:
    line.add_many(5, key="a")
    newer = line.add(key="b")
    line.run(purge_queue(line.name, sequence=5, as_of_ms=line.now_ms()))
    assert line.ready() == [newer]


def test_one_claim_holds_a_flood_and_takes_the_jobs_behind_it(line: LiveQueue) -> None:
    flood = line.add_many(100, key="a", key_limit=2, priority=1)
    other = line.add()

    claimed = line.claim(3)

    assert [(job.id, job.has_key_limit) for job in claimed] == [(flood[0], True), (flood[1], True), (other, False)]
    assert line.job(flood[2]).waits_for == "key"
    assert line.run(get_queue(line.name)).held == 98
    assert line.run(list_held_keys(line.name)).items == (HeldKey("a", held=98, running=2, limit=2),)


@pytest.mark.parametrize("outcome", [Outcome.COMPLETE, Outcome.FAIL, Outcome.CRASH, Outcome.CANCELLED, None])
def test_the_end_of_an_attempt_frees_its_slot_and_wakes_a_worker(line: LiveQueue, outcome: Outcome | None) -> None:
    _, second, _ = line.add_many(3, key="a", key_limit=1)
    [running] = line.claim(3)
    line.take_wake_token()

    if outcome is None:
        line.expire(running.id)
        line.sweep(max_recoveries=0)
    else:
        line.settle(running, outcome, delay_ms=60_000)

    assert line.take_wake_token()
    assert line.ready() == [second]


@pytest.mark.parametrize(
    "act",
    [
        lambda line, job: line.make_due(job),
        lambda line, job: line.run(promote_job(job, action_id="op")),
        lambda line, job: (line.run(delete_job(job)), line.run(restore_job(job, action_id="op"))),
    ],
    ids=["deadline", "run now", "restore"],
)
def test_a_held_job_keeps_its_limit_and_place(line: LiveQueue, act: Callable[[LiveQueue, str], Any]) -> None:
    _, second, _ = line.add_many(3, key="a", key_limit=1)
    [running] = line.claim(3)

    act(line, second)

    assert claimed_ids(line) == []
    line.settle(running, Outcome.COMPLETE)
    assert claimed_ids(line) == [second]
    audit_all(line.raw, line.name)


@pytest.mark.parametrize(("own", "of_queue", "running"), [(None, 2, 2), (4, 2, 2), (2, 4, 4), (1, 4, 1)])
def test_the_queue_limit_applies_to_stored_jobs(line: LiveQueue, own: int | None, of_queue: int, running: int) -> None:
    line.add_many(6, key="a", key_limit=own)
    line.claim_one()
    line.run(configure_queue(line.name, {"key_limit": of_queue}))
    assert 1 + len(line.claim(10)) == running


def test_large_floods_are_held_and_returned_in_several_calls(line: LiveQueue) -> None:
    line.run(configure_queue(line.name, {"key_limit": 1}))
    flood = line.add_many(520, key="a")
    assert [line.exchange(2).more for _ in range(2)] == [True, False]

    line.run(configure_queue(line.name, {"key_limit": None}))
    assert line.run(get_queue(line.name)).held == 19
    line.sweep()

    assert line.ready() == flood[1:]


def test_a_cancelled_job_passes_the_free_slot_on(line: LiveQueue) -> None:
    _, second, third = line.add_many(3, key="a", key_limit=1)
    line.settle(line.claim(3)[0], Outcome.COMPLETE)
    line.run(cancel_job(second, action_id="op"))
    assert claimed_ids(line) == [third]


def test_a_destroyed_record_does_not_block_its_key(line: LiveQueue) -> None:
    first, second = line.add_many(2, key="a", key_limit=1)
    line.claim_one()
    line.raw.hdel(line.record_key(first), "key")
    line.expire(first)
    line.sweep(max_recoveries=0)
    assert claimed_ids(line) == [second]


@pytest.mark.parametrize("name", ["turns", "slots:a", "held:a", "held_keys", "freed_keys"])
def test_all_jobs_run_if_a_key_has_the_wrong_type(line: LiveQueue, name: str) -> None:
    with line.planted(name, b"foreign"):
        jobs = line.add_many(3, key="a", key_limit=1)
        while claimed := line.claim(3):
            for job in claimed:
                line.settle(job, Outcome.COMPLETE)
            line.make_due(*jobs)
    assert {line.state(job) for job in jobs} == {"completed"}


def test_purge_deletes_the_held_jobs_that_were_counted(line: LiveQueue) -> None:
    delayed = line.add_many(201, key="a", delay_ms=600_000)
    flood = line.add_many(205, key="a", key_limit=1)
    [running] = line.claim(2)
    shown = line.run(get_queue(line.name))
    newer = line.add(key="a", key_limit=1)
    assert claimed_ids(line) == []
    line.settle(running, Outcome.COMPLETE)

    purged = line.run(purge_queue(line.name, sequence=shown.sequence, as_of_ms=shown.as_of_ms))

    assert purged.removed == shown.held == 204
    assert claimed_ids(line) == [newer]
    assert line.raw.zcard(line.key("scheduled")) == len(delayed)
    line.run(restore_job(flood[-1], action_id="undo"))
    assert line.ready() == [flood[-1]]
    audit_all(line.raw, line.name)
