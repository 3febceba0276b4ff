"""A moved job arrives in its new queue exactly once."""

from collections.abc import Iterator

import pytest

from leaseforge.client.operations import Operations
from leaseforge.client.results import JobPoller
from leaseforge.core.transitions.actions.journal_setting import enable_journal
from leaseforge.core.transitions.outbox.batch_reports import report_batch
from leaseforge.core.transitions.outbox.follow_ups import forward_follow_ups, remove_forwarded_call
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.batches.producer import create_batch
from leaseforge.features.bulk.actions import create_operation
from leaseforge.features.bulk.model import BulkChange
from leaseforge.features.bulk.rounds import count_outcomes
from leaseforge.features.journal.changes import read_changes
from leaseforge.model.errors import JobNotFound, QueueNotFound
from leaseforge.model.job_request import JobRef
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from tests.engine.features.bulk.test_collecting import bring
from tests.support.bulk_rounds import TOMORROW, Runner, order
from tests.support.live_queue import LiveQueue, replies_lost
from tests.support.steps import finish_part, save, start


@pytest.fixture
def runner(live_queue: LiveQueue) -> Runner:
    return Runner(live_queue)


@pytest.fixture
def other(redis_url: str, live_queue: LiveQueue) -> Iterator[LiveQueue]:
    with LiveQueue(redis_url, "other") as queue:
        yield queue


def move_to_outbox(runner: Runner) -> None:
    runner.act(runner.start(runner.collect(runner.create("move"))))


def test_job_keeps_its_id_options_and_due_time(live_queue: LiveQueue, other: LiveQueue, runner: Runner) -> None:
    job_id = live_queue.add(
        payload=b"\xff\0", priority=-3, at=TOMORROW, tags=["a"], unique_key="u", max_attempts=9, key="k"
    )
    names = ("state", "priority", "scheduled_at", "tags", "unique_key", "unique_ttl", "options", "key")
    before = [live_queue.field(job_id, name) for name in names]
    other.add()

    assert runner.do("move", type="work").counts().total == 1

    assert [other.field(job_id, name) for name in names] == before
    assert other.job(job_id).payload == b"\xff\0"
    assert live_queue.raw.keys(live_queue.key("job:*")) == live_queue.raw.keys(live_queue.key("unique:*")) == []


def test_jobs_can_move_back_and_forth_and_keep_their_order(
    live_queue: LiveQueue, other: LiveQueue, runner: Runner
) -> None:
    ids = live_queue.add_many(20)

    for queue in ("other", "line", "other"):
        runner.do("move", type="work", change=BulkChange(queue))

    assert (live_queue.ready(), other.ready()) == ([], ids)


@pytest.mark.parametrize("taken", [{}, {"unique_key": "u"}, {"id": "00000000-0000-4000-8000-000000000001"}])
def test_job_arrives_once_even_if_its_id_or_unique_key_is_taken(
    live_queue: LiveQueue, other: LiveQueue, runner: Runner, taken: dict[str, str]
) -> None:
    other.add(payload=b"1", **taken)
    live_queue.add(payload=b"2", **taken)
    move_to_outbox(runner)

    live_queue.run(replies_lost(forward_follow_ups("line")))

    assert [other.job(job_id).payload for job_id in other.ready()] == [b"1", b"2"]


def test_late_forwarder_of_an_earlier_move_removes_nothing(live_queue: LiveQueue, runner: Runner) -> None:
    job_id = live_queue.add()
    move_to_outbox(runner)

    live_queue.run(remove_forwarded_call("line", [(job_id, "move:earlier", "")]))

    assert live_queue.run(forward_follow_ups("line")).forwarded == 1


def test_journal_keeps_the_job_until_it_has_arrived(live_queue: LiveQueue, runner: Runner) -> None:
    job_id = live_queue.add()
    live_queue.run(enable_journal(max_entries=100_000, when_full="refuse"))
    move_to_outbox(runner)
    assert live_queue.run(read_changes("line", "")).ids == ()

    live_queue.run(forward_follow_ups("line"))

    assert live_queue.run(read_changes("line", "")).ids == live_queue.run(read_changes("other", "")).ids == (job_id,)


def test_journal_keeps_a_dead_job_while_it_is_in_the_outbox(live_queue: LiveQueue, runner: Runner) -> None:
    live_queue.kill(job_id := live_queue.add())
    live_queue.run(enable_journal(max_entries=100_000, when_full="refuse"))

    runner.act(runner.start(runner.collect(runner.create("move", state="dead"))))

    assert live_queue.raw.hexists(live_queue.key("outbox"), job_id)
    assert live_queue.run(read_changes("line", "")).ids == ()


def test_batch_waits_for_a_moved_member(live_queue: LiveQueue, other: LiveQueue, runner: Runner) -> None:
    then = new_job("report", b"{}", queue="line")
    live_queue.run(create_batch([new_job("work", b"{}", queue="line")], then))

    assert runner.do("move").counts().failed == runner.do("reschedule").counts().failed == {"follows_batch": 1}
    assert runner.do("promote", type="report").counts().failed == {"follows_batch": 1}
    assert live_queue.job(then.id).waits_for == "batch"

    other.settle(other.claim_one(), Outcome.COMPLETE)
    live_queue.run(report_batch("other", f"line/{then.id}"))
    assert live_queue.job(then.id).waits_for is None


@pytest.mark.parametrize("action", ["move", "promote"])
def test_only_new_failures_count_for_the_automatic_stop(
    live_queue: LiveQueue, other: LiveQueue, runner: Runner, action: str
) -> None:
    ids = bring(live_queue, JobState.RETRYING, 3)
    live_queue.make_due(*ids)
    work = runner.do(action, state=JobState.RETRYING, stop_at=0.5)
    queue = other if action == "move" else live_queue
    completes, fails = queue.claim(2)
    queue.settle(completes, Outcome.COMPLETE)
    queue.settle(fails, Outcome.FAIL, error_kind="Down", max_attempts=5)

    for _ in range(2):
        live_queue.run(count_outcomes(work))

    assert (work.counts().completed, work.counts().failed_again) == (1, 1)


def test_unknown_queue_is_refused(live_queue: LiveQueue) -> None:
    with pytest.raises(QueueNotFound):
        live_queue.run(create_operation("a", order("move", {"type": "work"}, change=BulkChange("typo"))))


@pytest.mark.parametrize("action", ["move", "cancel", "delete", "reprioritise", "reschedule"])
def test_jobs_that_were_held_after_the_preview_are_not_skipped(
    live_queue: LiveQueue, runner: Runner, action: str
) -> None:
    live_queue.add_many(4, key="a", key_limit=1)
    running = live_queue.claim_one()
    operation = runner.collect(runner.create(action, state=JobState.READY))
    assert not live_queue.claim(3)
    live_queue.settle(running, Outcome.COMPLETE)

    work = runner.finish(runner.start(operation))

    assert work.counts().done == 3
    assert live_queue.raw.keys(live_queue.key("held*")) == []


def test_client_follows_a_moved_job(live_queue: LiveQueue, other: LiveQueue, runner: Runner) -> None:
    ref: JobRef = JobRef(live_queue.add(), "line", created=True)
    poller = JobPoller(ref, 0)
    move_to_outbox(runner)
    with pytest.raises(TimeoutError, match="still moving"):
        live_queue.run(poller.next_change())

    live_queue.run(forward_follow_ups("line"))

    assert live_queue.run(poller.next_change()).queue == live_queue.run(Operations().job(ref)).queue == "other"
    assert live_queue.run(Operations().delete(ref))
    with pytest.raises(JobNotFound):
        live_queue.run(Operations().job(ref))


def test_client_does_not_follow_to_another_job_with_the_same_id(
    live_queue: LiveQueue, other: LiveQueue, runner: Runner
) -> None:
    ref: JobRef = JobRef(other.add(id=live_queue.add()), "line", created=True)
    move_to_outbox(runner)
    live_queue.run(forward_follow_ups("line"))

    with pytest.raises(JobNotFound):
        live_queue.run(Operations().cancel(ref))


def test_job_moves_between_two_pages_although_the_first_had_steps(live_queue, other, runner):
    job = start(live_queue, payload=b"1")
    save(live_queue, job, "fetch")
    finish_part(live_queue, job, b"2")

    runner.do("move")

    moved = other.claim_one()
    assert (moved.id, moved.payload, moved.has_steps) == (job.id, b"2", False)
    assert live_queue.raw.keys(live_queue.key("job:*")) == []


def test_dead_member_moves_only_if_the_query_asks_for_dead_jobs(live_queue, other, runner):
    member, then = new_job("work", queue="line", unique_key="u"), new_job("then", queue="home")
    live_queue.run(create_batch([member], then))
    live_queue.kill(member.id)

    assert runner.do("move", type="work").counts().total == 0
    assert runner.do("move", type="work", state="dead").counts().done == 1

    other.settle(other.claim_one(), Outcome.COMPLETE)
    for queue in (live_queue, other):
        queue.run(report_batch(queue.name, f"home/{then.id}"))
        queue.audit()
    members = live_queue.run(Operations().job(then.id)).members
    assert (members.completed, members.dead, members.open) == (1, 0, 0)
