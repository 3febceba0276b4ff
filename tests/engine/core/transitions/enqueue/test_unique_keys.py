"""Unique keys: one live job holds one, and it is free the moment that job has ended, however it did."""

from collections.abc import Callable
from datetime import UTC, datetime, timedelta

import pytest

from leaseforge.core.transitions.actions.jobs import cancel_job, delete_job, reschedule_job, restore_job, retry_job
from leaseforge.core.transitions.actions.queues import purge_queue
from leaseforge.core.transitions.enqueue.calls import enqueue_job, enqueue_jobs
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.errors import UniqueKeyTaken
from leaseforge.model.job_request import Enqueued
from leaseforge.model.states import JobState, ResultCode
from leaseforge.model.validation import new_job
from tests.support.audit import audit_all
from tests.support.live_queue import LiveQueue

KEY = "invoice-7"


def request(live_queue: LiveQueue) -> Enqueued:
    return live_queue.run(enqueue_job(new_job("work", queue=live_queue.name, unique_key=KEY)))


def completes(live_queue: LiveQueue, job_id: str) -> None:
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)


def dies(live_queue: LiveQueue, job_id: str) -> None:
    live_queue.kill(job_id)


def is_cancelled(live_queue: LiveQueue, job_id: str) -> None:
    live_queue.run(cancel_job(job_id, action_id="op"))


def stops_as_asked(live_queue: LiveQueue, job_id: str) -> None:
    claimed = live_queue.claim_one()
    live_queue.run(cancel_job(job_id, action_id="op"))
    live_queue.settle(claimed, Outcome.CANCELLED)


def is_deleted(live_queue: LiveQueue, job_id: str) -> None:
    live_queue.run(delete_job(job_id))


def is_purged(live_queue: LiveQueue, job_id: str) -> None:
    live_queue.run(purge_queue(live_queue.name, sequence=1, as_of_ms=live_queue.now_ms()))


def is_poison(live_queue: LiveQueue, job_id: str) -> None:
    live_queue.claim_one()
    live_queue.expire(job_id)
    live_queue.sweep(max_recoveries=0)


def loses_its_payload(live_queue: LiveQueue, job_id: str) -> None:
    live_queue.remove_payload(job_id)
    live_queue.claim(1)


ENDS = (completes, dies, is_cancelled, stops_as_asked, is_deleted, is_purged, is_poison, loses_its_payload)


@pytest.mark.parametrize("end", ENDS)
def test_the_key_is_free_once_its_job_has_ended(live_queue: LiveQueue, end: Callable[[LiveQueue, str], None]) -> None:
    first = request(live_queue)

    end(live_queue, first.id)

    assert not live_queue.raw.exists(live_queue.key(f"unique:{KEY}"))
    audit_all(live_queue.raw, live_queue.name)
    assert request(live_queue).answer is ResultCode.CREATED


def scheduled(live_queue: LiveQueue) -> str:
    return live_queue.add(unique_key=KEY, delay_ms=60_000)


def ready(live_queue: LiveQueue) -> str:
    return live_queue.add(unique_key=KEY)


def running(live_queue: LiveQueue) -> str:
    ready(live_queue)
    return live_queue.claim_one().id


def retrying(live_queue: LiveQueue) -> str:
    job_id = ready(live_queue)
    live_queue.settle(live_queue.claim_one(), Outcome.FAIL, error_kind="E", delay_ms=60_000)
    return job_id


def released(live_queue: LiveQueue) -> str:
    job_id = ready(live_queue)
    live_queue.settle(live_queue.claim_one(), Outcome.RELEASE)
    return job_id


def recovered(live_queue: LiveQueue) -> str:
    job_id = running(live_queue)
    live_queue.expire(job_id)
    live_queue.sweep()
    return job_id


@pytest.mark.parametrize("live", [scheduled, ready, running, retrying, released, recovered])
def test_a_live_job_keeps_others_with_its_key_out(live_queue: LiveQueue, live: Callable[[LiveQueue], str]) -> None:
    job_id = live(live_queue)

    with live_queue.unchanged():
        again = request(live_queue)

    assert (again.answer, again.id) == (ResultCode.DUPLICATE, job_id)


@pytest.mark.parametrize("outcome", [Outcome.CANCELLED, Outcome.COMPLETE, Outcome.RELEASE])
def test_a_request_after_the_cancellation_of_a_running_job_is_stored(live_queue: LiveQueue, outcome: Outcome) -> None:
    options = {"unique_key": KEY, "key": "acme", "key_limit": 1}
    live_queue.add(**options)
    old = live_queue.claim_one()
    live_queue.run(cancel_job(old.id, action_id="op"))

    fresh = live_queue.run(enqueue_job(new_job("work", queue=live_queue.name, **options)))

    assert fresh.answer is ResultCode.CREATED
    assert not live_queue.claim(1)
    audit_all(live_queue.raw, live_queue.name)
    live_queue.settle(old, outcome)
    assert request(live_queue).id == live_queue.claim_one().id == fresh.id


def test_a_job_that_is_being_cancelled_does_not_block_a_retry(live_queue: LiveQueue) -> None:
    dead = request(live_queue).id
    live_queue.kill(dead)
    live_queue.run(cancel_job(running(live_queue), action_id="op-1"))

    assert live_queue.run(retry_job(dead, action_id="op-2")) is ResultCode.OK
    assert request(live_queue).id == dead


def test_one_bulk_stores_one_of_two_with_the_same_key(live_queue: LiveQueue) -> None:
    jobs = [new_job("work", queue=live_queue.name, unique_key=KEY) for _ in range(2)]

    first, second = live_queue.run(enqueue_jobs(jobs))

    assert (first.answer, second.answer, second.id) == (ResultCode.CREATED, ResultCode.DUPLICATE, first.id)


def test_the_key_lasts_its_time_and_no_longer(live_queue: LiveQueue) -> None:
    live_queue.add(unique_key=KEY, unique_ttl_ms=5000)

    assert 0 < live_queue.raw.pttl(live_queue.key(f"unique:{KEY}")) <= 5000


@pytest.mark.parametrize("how", ["delay", "at", "reschedule", "restore"])
def test_the_time_of_the_key_counts_from_the_due_time(live_queue: LiveQueue, how: str) -> None:
    due = {"at": {"at": datetime.now(UTC) + timedelta(days=2)}, "reschedule": {}}.get(how, {"delay_ms": 172_800_000})
    job_id = live_queue.add(unique_key=KEY, unique_ttl_ms=60_000, **due)
    if how == "reschedule":
        live_queue.run(reschedule_job(job_id, delay=172_800, action_id="op"))
    if how == "restore":
        live_queue.run(delete_job(job_id))
        live_queue.run(restore_job(job_id, action_id="op"))

    ends_ms = live_queue.raw.pexpiretime(live_queue.key(f"unique:{KEY}"))
    assert ends_ms - live_queue.raw.zscore(live_queue.key("scheduled"), job_id) == pytest.approx(60_000, abs=30_000)


def test_a_replay_takes_its_key_again_or_is_refused(live_queue: LiveQueue) -> None:
    job_id = request(live_queue).id
    live_queue.kill(job_id)
    holder = request(live_queue).id

    with live_queue.unchanged(), pytest.raises(UniqueKeyTaken) as refusal:
        live_queue.run(retry_job(job_id, action_id="op-1"))
    assert refusal.value.holder == holder
    live_queue.kill(holder)
    assert live_queue.run(retry_job(job_id, action_id="op-2")) is ResultCode.OK

    assert live_queue.raw.get(live_queue.key(f"unique:{KEY}")).decode() == job_id
    assert live_queue.state(job_id) is JobState.READY
    audit_all(live_queue.raw, live_queue.name)


def test_a_key_whose_holder_vanished_does_not_block(live_queue: LiveQueue) -> None:
    live_queue.raw.set(live_queue.key(f"unique:{KEY}"), "00000000-0000-4000-8000-000000000000")

    assert request(live_queue).answer is ResultCode.CREATED


def test_an_ended_job_leaves_the_key_to_the_one_that_took_it_when_its_time_was_over(live_queue: LiveQueue) -> None:
    first = request(live_queue)
    claimed = live_queue.claim_one()
    live_queue.raw.delete(live_queue.key(f"unique:{KEY}"))
    successor = request(live_queue)

    live_queue.settle(claimed, Outcome.COMPLETE)

    assert (first.answer, successor.answer) == (ResultCode.CREATED, ResultCode.CREATED)
    assert live_queue.raw.get(live_queue.key(f"unique:{KEY}")).decode() == successor.id


@pytest.mark.parametrize("damage", [None, "soon", "-5", "1e300"])
def test_a_replay_whose_record_lost_the_key_s_time_takes_it_for_a_day(
    live_queue: LiveQueue, damage: str | None
) -> None:
    """A number that is none must not stop a replay half-way, with the job out of the dead letters and nowhere else."""
    job_id = request(live_queue).id
    live_queue.kill(job_id)
    if damage is None:
        live_queue.raw.hdel(live_queue.record_key(job_id), "unique_ttl")
    else:
        live_queue.raw.hset(live_queue.record_key(job_id), "unique_ttl", damage)

    assert live_queue.run(retry_job(job_id, action_id="op")) is ResultCode.OK

    assert live_queue.ready() == [job_id]
    assert 0 < live_queue.raw.pttl(live_queue.key(f"unique:{KEY}")) <= 86_400_000
