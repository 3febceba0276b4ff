"""How a batch counts its members, and when it ends."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any

import pytest

from leaseforge import limits
from leaseforge.batches.producer import add_to_batch, create_batch
from leaseforge.batches.reports import report_batches
from leaseforge.errors import BadInput, BatchOver, IdempotencyConflict
from leaseforge.jobs import JobState, Members, NewJob
from leaseforge.journal.changes import read_records, restore_jobs
from leaseforge.transitions.follow_ups import forward_follow_ups
from leaseforge.transitions.operator import cancel_job, delete_job, promote_job, purge_queue, restore_job, retry_job
from leaseforge.transitions.worker import Outcome, Settlement
from leaseforge.validation import new_job
from tests.support.live_queue import LiveQueue

Action = Callable[[LiveQueue, str], object]


def job(queue: str = "line", **fields: Any) -> NewJob:
    return new_job("work", queue=queue, **fields)


def start(line: LiveQueue, *members: NewJob) -> str:
    return line.run(create_batch(members, job())).id


def complete(line: LiveQueue, _: str = "") -> None:
    line.settle(line.claim_one(), Outcome.COMPLETE)


def cancel(line: LiveQueue, job_id: str) -> None:
    line.run(cancel_job(job_id, action_id="cancel"))


def delete(line: LiveQueue, job_id: str) -> None:
    line.run(delete_job(job_id))


def restore(line: LiveQueue, job_id: str) -> None:
    line.run(restore_job(job_id, action_id="restore"))


def retry(line: LiveQueue, job_id: str) -> None:
    line.run(retry_job(job_id, action_id="retry"))


def run_now(line: LiveQueue, job_id: str) -> None:
    line.run(promote_job(job_id, action_id="now"))


def purge(line: LiveQueue, _: str) -> None:
    line.run(purge_queue(line.name, sequence=1, as_of_ms=line.now_ms()))


def poison(line: LiveQueue, _: str) -> None:
    line.expire(line.claim_one().id)
    line.sweep(max_recoveries=0)


def lose_payload(line: LiveQueue, job_id: str) -> None:
    line.remove_payload(job_id)
    line.claim()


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
def test_any_end_of_the_last_member_ends_the_batch(line: LiveQueue, end: Action, members: Members) -> None:
    then = start(line, member := job(unique_key="u"))

    end(line, member.id)

    claimed = line.claim_one()
    assert (claimed.id, claimed.members) == (then, members)
    assert not line.raw.exists(line.key("unique:u"))
    assert 0 < line.raw.ttl(line.key(f"batch:line/{then}")) <= 2 * 86_400


def test_the_exchange_that_ends_a_batch_can_claim_then(line: LiveQueue) -> None:
    then = start(line, job())
    member = line.claim_one()

    assert line.exchange(1, [Settlement(member.id, member.token, Outcome.COMPLETE)]).claimed[0].id == then


def test_an_empty_batch_ends_at_once_and_wakes_a_worker(line: LiveQueue) -> None:
    start(line)

    assert line.take_wake_token()
    assert line.claim_one().members == Members()


@pytest.mark.parametrize(
    ("actions", "members"),
    [
        ([LiveQueue.kill, retry], Members(open=2)),
        ([delete, restore], Members(open=2)),
        ([complete, delete, restore], Members(open=1, completed=1)),
        ([lambda line, _: line.settle(line.claim_one(), Outcome.FAIL)], Members(open=2)),
    ],
)
def test_a_member_is_counted_once(line: LiveQueue, actions: list[Action], members: Members) -> None:
    then = start(line, member := job(), job())

    for action in actions:
        action(line, member.id)

    assert (line.job(then).members, line.job(then).waits_for) == (members, "batch")


def test_a_retry_after_the_end_changes_only_the_counts(line: LiveQueue) -> None:
    then = start(line, member := job())

    for action in (LiveQueue.kill, complete, retry, complete):
        action(line, member.id)

    assert line.job(then).members == Members(completed=1)
    assert not line.claim()


@pytest.mark.parametrize("end", [LiveQueue.make_due, run_now, cancel, delete])
def test_a_batch_that_was_ended_early_takes_no_members(line: LiveQueue, end: Action) -> None:
    then = start(line, job(delay_ms=60_000))

    end(line, then)

    assert [claimed.members for claimed in line.claim()] == ([] if end in (cancel, delete) else [Members(open=1)])
    with pytest.raises(BatchOver):
        line.run(add_to_batch("line", then, [job()]))


@pytest.mark.parametrize("actions", [(delete, complete, restore), (delete, restore, complete)])
def test_a_restored_then_runs_after_its_members(line: LiveQueue, actions: tuple[Action, ...]) -> None:
    then = start(line, job())

    for action in actions:
        action(line, then)

    assert line.claim_one().members == Members(completed=1)


def test_a_nested_batch_is_one_member(line: LiveQueue) -> None:
    outer = start(line, job())
    line.run(create_batch([job()], replace(job(), batch=outer, batch_queue="line")))

    for _ in range(3):
        assert line.job(outer).waits_for == "batch"
        complete(line)

    assert line.claim_one().members == Members(completed=2)


def interrupted() -> Iterator[NewJob]:
    yield from (job(), job(), job())
    raise EOFError


def test_a_repeated_producer_skips_the_jobs_that_it_has_sent(line: LiveQueue, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "MAX_BULK", 2)
    with pytest.raises(EOFError):
        line.run(create_batch(interrupted(), job(idempotency_key="k")))
    complete(line)
    complete(line)
    monkeypatch.undo()

    for _ in range(2):
        then = line.run(create_batch([job(), job(), job()], job(idempotency_key="k")))

    assert line.job(then.id).members == Members(open=1, completed=2)


def test_a_failed_addition_does_not_keep_the_batch_open(line: LiveQueue, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "MAX_BULK", 2)
    then = start(line, job(idempotency_key="k"))

    with pytest.raises(EOFError):
        line.run(add_to_batch("line", then, interrupted()))
    with pytest.raises(IdempotencyConflict):
        line.run(add_to_batch("line", then, [job(idempotency_key="k", priority=1), job()]))

    assert line.job(then).members == Members(open=4)


@pytest.mark.parametrize(("queue", "delay_ms", "within_ms"), [("no name", 0, 1), ("line", 5, 1), ("line", 0, 0)])
def test_bad_input_stores_nothing(line: LiveQueue, queue: str, delay_ms: int, within_ms: int) -> None:
    with line.unchanged(), pytest.raises(BadInput):
        line.run(create_batch([replace(job(), queue=queue)], job(delay_ms=delay_ms), within_ms=within_ms))


def test_a_member_that_its_queue_refuses_counts_as_removed(line: LiveQueue) -> None:
    then = start(line, job())
    member = replace(job(), queue="no name", batch=then, batch_queue="line")
    line.settle(line.claim_one(), Outcome.COMPLETE, follow_ups=(member,))

    line.run(forward_follow_ups("line"))

    assert line.claim_one().members == Members(completed=1, removed=1)


def test_another_queue_reports_until_the_batch_is_over(line: LiveQueue) -> None:
    then = line.run(create_batch([job()], job("home"))).id
    complete(line)
    assert line.sweep().follow_ups

    line.run(forward_follow_ups("line"))
    assert (line.job(then).members, line.sweep().follow_ups) == (Members(completed=1), 0)
    line.raw.zadd(line.key("reports"), {f"home/{then}": 0}, xx=True)
    assert line.run(report_batches("line")) == 1

    assert not line.raw.exists(line.key("reports"))
    assert line.raw.ttl(line.key(f"batch:home/{then}")) > 0


def test_damaged_counts_do_not_stop_members(line: LiveQueue) -> None:
    then = start(line, member := job())

    with line.planted(f"batch:line/{then}", b"foreign"):
        complete(line)

    assert (line.state(member.id), line.state(then)) == (JobState.COMPLETED, JobState.SCHEDULED)


@pytest.mark.parametrize("order", [1, -1])
def test_a_batch_from_the_journal_waits_for_its_restored_members(line: LiveQueue, order: int) -> None:
    then = start(line, member := job())
    deadline = line.job(then).due_at
    records = line.run(read_records("line", [then, member.id][::order]))
    line.raw.delete(*set(line.raw.keys(line.key("*"))) - {line.key("counts").encode()})

    for record in filter(None, records):
        line.run(restore_jobs("line", [record], [1]))
        line.sweep()
    assert (line.job(then).members, line.job(then).due_at) == (Members(open=1), deadline)
    complete(line)

    assert line.raw.zscore(line.key("scheduled"), then) <= line.now_ms() + 600_000


def test_then_waits_for_held_members_and_for_its_own_key(line: LiveQueue) -> None:
    first, second, then = (job(key="a", key_limit=1) for _ in range(3))
    line.run(create_batch([first, second], then))
    [running] = line.claim(3)
    line.run(purge_queue(line.name, sequence=2, as_of_ms=line.now_ms()))
    assert (line.job(then.id).waits_for, line.job(then.id).members) == ("batch", Members(open=1, removed=1))
    line.add(key="a", key_limit=1, priority=1)

    line.settle(running, Outcome.COMPLETE)
    line.sweep()
    [running] = line.claim(3)

    assert line.job(then.id).waits_for == "key"
    line.settle(running, Outcome.COMPLETE)
    assert line.claim_one().members == Members(completed=1, removed=1)


def test_a_batch_with_the_unique_key_of_a_waiting_one_stores_nothing(line: LiveQueue) -> None:
    first, second = (line.run(create_batch([job()], job(unique_key="u"))) for _ in range(2))
    assert (second.id, len(line.ready())) == (first.id, 1)
