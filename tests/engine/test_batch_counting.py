"""How a batch counts its members, and when it ends."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any

import pytest

from leaseforge.core.transitions.actions.jobs import cancel_job, delete_job, promote_job, restore_job, retry_job
from leaseforge.core.transitions.actions.queues import purge_queue
from leaseforge.core.transitions.outbox.batch_reports import report_batches
from leaseforge.core.transitions.outbox.follow_ups import forward_follow_ups
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.features.batches.producer import add_to_batch, create_batch
from leaseforge.features.journal.changes import read_records, restore_jobs
from leaseforge.model import limits
from leaseforge.model.errors import BadInput, BatchOver, IdempotencyConflict
from leaseforge.model.job_request import NewJob
from leaseforge.model.jobs import Members
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from tests.support.live_queue import LiveQueue

Action = Callable[[LiveQueue, str], object]


def job(queue: str = "line", **fields: Any) -> NewJob:
    return new_job("work", queue=queue, **fields)


def start(live_queue: LiveQueue, *members: NewJob) -> str:
    return live_queue.run(create_batch(members, job())).id


def complete(live_queue: LiveQueue, _: str = "") -> None:
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)


def cancel(live_queue: LiveQueue, job_id: str) -> None:
    live_queue.run(cancel_job(job_id, action_id="cancel"))


def delete(live_queue: LiveQueue, job_id: str) -> None:
    live_queue.run(delete_job(job_id))


def restore(live_queue: LiveQueue, job_id: str) -> None:
    live_queue.run(restore_job(job_id, action_id="restore"))


def retry(live_queue: LiveQueue, job_id: str) -> None:
    live_queue.run(retry_job(job_id, action_id="retry"))


def run_now(live_queue: LiveQueue, job_id: str) -> None:
    live_queue.run(promote_job(job_id, action_id="now"))


def purge(live_queue: LiveQueue, _: str) -> None:
    live_queue.run(purge_queue(live_queue.name, sequence=1, as_of_ms=live_queue.now_ms()))


def poison(live_queue: LiveQueue, _: str) -> None:
    live_queue.expire(live_queue.claim_one().id)
    live_queue.sweep(max_recoveries=0)


def lose_payload(live_queue: LiveQueue, job_id: str) -> None:
    live_queue.remove_payload(job_id)
    live_queue.claim()


@pytest.mark.parametrize(
    ("end", "members"),
    [
        (complete, Members(completed=1)),
        (LiveQueue.kill, Members(dead=1)),
        (poison, Members(dead=1)),
        (lose_payload, Members(dead=1)),
        (cancel, Members(cancelled=1)),
        (delete, Members(removed=1)),
        (purge, Members(removed=1)),
    ],
)
def test_any_end_of_the_last_member_ends_the_batch(live_queue: LiveQueue, end: Action, members: Members) -> None:
    then = start(live_queue, member := job(unique_key="u"))

    end(live_queue, member.id)

    claimed = live_queue.claim_one()
    assert (claimed.id, claimed.members) == (then, members)
    assert not live_queue.raw.exists(live_queue.key("unique:u"))
    assert 0 < live_queue.raw.ttl(live_queue.key(f"batch:line/{then}")) <= 2 * 86_400


def test_the_exchange_that_ends_a_batch_can_claim_then(live_queue: LiveQueue) -> None:
    then = start(live_queue, job())
    member = live_queue.claim_one()

    assert live_queue.exchange(1, [Settlement(member.id, member.token, Outcome.COMPLETE)]).claimed[0].id == then


def test_an_empty_batch_ends_at_once_and_wakes_a_worker(live_queue: LiveQueue) -> None:
    start(live_queue)

    assert live_queue.take_wake_token()
    assert live_queue.claim_one().members == Members()


@pytest.mark.parametrize(
    ("actions", "members"),
    [
        ([LiveQueue.kill, retry], Members(open=2)),
        ([delete, restore], Members(open=2)),
        ([complete, delete, restore], Members(open=1, completed=1)),
        ([lambda live_queue, _: live_queue.settle(live_queue.claim_one(), Outcome.FAIL)], Members(open=2)),
    ],
)
def test_a_member_is_counted_once(live_queue: LiveQueue, actions: list[Action], members: Members) -> None:
    then = start(live_queue, member := job(), job())

    for action in actions:
        action(live_queue, member.id)

    assert (live_queue.job(then).members, live_queue.job(then).waits_for) == (members, "batch")


def test_a_retry_after_the_end_changes_only_the_counts(live_queue: LiveQueue) -> None:
    then = start(live_queue, member := job())

    for action in (LiveQueue.kill, complete, retry, complete):
        action(live_queue, member.id)

    assert live_queue.job(then).members == Members(completed=1)
    assert not live_queue.claim()


@pytest.mark.parametrize("end", [LiveQueue.make_due, run_now, cancel, delete])
def test_a_batch_that_was_ended_early_takes_no_members(live_queue: LiveQueue, end: Action) -> None:
    then = start(live_queue, job(delay_ms=60_000))

    end(live_queue, then)

    assert [claimed.members for claimed in live_queue.claim()] == ([] if end in (cancel, delete) else [Members(open=1)])
    with pytest.raises(BatchOver):
        live_queue.run(add_to_batch("line", then, [job()]))


@pytest.mark.parametrize("actions", [(delete, complete, restore), (delete, restore, complete)])
def test_a_restored_then_runs_after_its_members(live_queue: LiveQueue, actions: tuple[Action, ...]) -> None:
    then = start(live_queue, job())

    for action in actions:
        action(live_queue, then)

    assert live_queue.claim_one().members == Members(completed=1)


def test_a_nested_batch_is_one_member(live_queue: LiveQueue) -> None:
    outer = start(live_queue, job())
    live_queue.run(create_batch([job()], replace(job(), batch=outer, batch_queue="line")))

    for _ in range(3):
        assert live_queue.job(outer).waits_for == "batch"
        complete(live_queue)

    assert live_queue.claim_one().members == Members(completed=2)


def interrupted() -> Iterator[NewJob]:
    yield from (job(), job(), job())
    raise EOFError


def test_a_repeated_producer_skips_the_jobs_that_it_has_sent(
    live_queue: LiveQueue, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "MAX_BULK", 2)
    with pytest.raises(EOFError):
        live_queue.run(create_batch(interrupted(), job(idempotency_key="k")))
    complete(live_queue)
    complete(live_queue)

    for _ in range(2):
        then = live_queue.run(create_batch([job(), job(), job()], job(idempotency_key="k")))

    assert live_queue.job(then.id).members == Members(open=1, completed=2)


def test_a_failed_addition_does_not_keep_the_batch_open(live_queue: LiveQueue, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "MAX_BULK", 2)
    then = start(live_queue, job(idempotency_key="k"))

    with pytest.raises(EOFError):
        live_queue.run(add_to_batch("line", then, interrupted()))
    with pytest.raises(IdempotencyConflict):
        live_queue.run(add_to_batch("line", then, [job(idempotency_key="k", priority=1), job()]))

    assert live_queue.job(then).members == Members(open=4, dead=1)


@pytest.mark.parametrize(("queue", "delay_ms", "within_ms"), [("no name", 0, 1), ("line", 5, 1), ("line", 0, 0)])
def test_bad_input_stores_nothing(live_queue: LiveQueue, queue: str, delay_ms: int, within_ms: int) -> None:
    with live_queue.unchanged(), pytest.raises(BadInput):
        live_queue.run(create_batch([replace(job(), queue=queue)], job(delay_ms=delay_ms), within_ms=within_ms))


def test_a_member_that_its_queue_refuses_counts_as_dead(live_queue: LiveQueue) -> None:
    then = start(live_queue, job())
    member = replace(job(), queue="no name", batch=then, batch_queue="line")
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE, follow_ups=(member,))

    live_queue.run(forward_follow_ups("line"))

    assert live_queue.claim_one().members == Members(completed=1, dead=1)


def test_another_queue_reports_until_the_batch_is_over(live_queue: LiveQueue) -> None:
    then = live_queue.run(create_batch([job()], job("home"))).id
    complete(live_queue)
    assert live_queue.sweep().pending_forwards

    live_queue.run(forward_follow_ups("line"))
    assert (live_queue.job(then).members, live_queue.sweep().pending_forwards) == (Members(completed=1), 0)
    live_queue.raw.zadd(live_queue.key("reports"), {f"home/{then}": 0}, xx=True)
    assert live_queue.run(report_batches("line")) == 1

    assert not live_queue.raw.exists(live_queue.key("reports"))
    assert live_queue.raw.ttl(live_queue.key(f"batch:home/{then}")) > 0


def test_damaged_counts_do_not_stop_members(live_queue: LiveQueue) -> None:
    then = start(live_queue, member := job())

    with live_queue.planted(f"batch:line/{then}", b"foreign"):
        complete(live_queue)

    assert (live_queue.state(member.id), live_queue.state(then)) == (JobState.COMPLETED, JobState.SCHEDULED)


@pytest.mark.parametrize("order", [1, -1])
def test_a_batch_from_the_journal_waits_for_its_restored_members(live_queue: LiveQueue, order: int) -> None:
    then = start(live_queue, member := job())
    deadline = live_queue.job(then).due_at
    records = live_queue.run(read_records("line", [then, member.id][::order]))
    live_queue.raw.delete(*set(live_queue.raw.keys(live_queue.key("*"))) - {live_queue.key("counts").encode()})

    for record in filter(None, records):
        live_queue.run(restore_jobs("line", [record], [1]))
        live_queue.sweep()
    assert (live_queue.job(then).members, live_queue.job(then).due_at) == (Members(open=1), deadline)
    complete(live_queue)

    assert live_queue.raw.zscore(live_queue.key("scheduled"), then) <= live_queue.now_ms() + 600_000


def test_then_waits_for_held_members_and_for_its_own_key(live_queue: LiveQueue) -> None:
    first, second, then = (job(key="a", key_limit=1) for _ in range(3))
    live_queue.run(create_batch([first, second], then))
    [running] = live_queue.claim(3)
    live_queue.run(purge_queue(live_queue.name, sequence=2, as_of_ms=live_queue.now_ms()))
    assert (live_queue.job(then.id).waits_for, live_queue.job(then.id).members) == ("batch", Members(open=1, removed=1))
    live_queue.add(key="a", key_limit=1, priority=1)

    live_queue.settle(running, Outcome.COMPLETE)
    live_queue.sweep()
    [running] = live_queue.claim(3)

    assert live_queue.job(then.id).waits_for == "key"
    live_queue.settle(running, Outcome.COMPLETE)
    assert live_queue.claim_one().members == Members(completed=1, removed=1)
