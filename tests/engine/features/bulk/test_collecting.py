"""Which jobs a bulk operation writes down: what matched and was there when it was asked for, each once."""

from collections.abc import Iterator
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from leaseforge.core.catalog.search_fields import publish_search_fields
from leaseforge.core.transitions.actions.jobs import delete_job, requeue_job, retry_job
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.bulk.model import ACTION_STATES, BulkAction, BulkGroup, BulkRequest
from leaseforge.features.bulk.rounds import FINISHED, collect_jobs, drop_progress
from leaseforge.features.search.counts import count_jobs
from leaseforge.features.search.find import find_jobs
from leaseforge.model.errors import BadInput, QueueNotFound
from leaseforge.model.query import parse_query
from leaseforge.model.records import datetime_or_none
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from tests.support.bulk_rounds import Runner, order
from tests.support.live_queue import LiveQueue, replies_lost

pytestmark = pytest.mark.slow

ACTION_OF = {
    JobState.DELETED: BulkAction.RESTORE,
    JobState.SCHEDULED: BulkAction.CANCEL,
    JobState.READY: BulkAction.CANCEL,
    JobState.RUNNING: BulkAction.CANCEL,
    JobState.RETRYING: BulkAction.PROMOTE,
    JobState.COMPLETED: BulkAction.REQUEUE,
    JobState.CANCELLED: BulkAction.REQUEUE,
    JobState.DEAD: BulkAction.RETRY,
}


@pytest.fixture
def runner(live_queue: LiveQueue) -> Runner:
    return Runner(live_queue)


@pytest.fixture
def other(live_queue: LiveQueue) -> Iterator[LiveQueue]:
    with LiveQueue(live_queue.url, "other") as queue:
        yield queue
        queue.audit()


def bring(live_queue: LiveQueue, state: JobState, count: int = 1, **fields: Any) -> list[str]:
    """Jobs in a state; others of the line must not be ready."""
    if state is JobState.SCHEDULED:
        return live_queue.add_many(count, delay_ms=600_000, **fields)
    ids = live_queue.add_many(count, **fields)
    if state is JobState.READY:
        return ids
    if state is JobState.DELETED:
        for job_id in ids:
            live_queue.run(delete_job(job_id))
        return ids
    ended: dict[JobState, tuple[Outcome, dict[str, Any]]] = {
        JobState.COMPLETED: (Outcome.COMPLETE, {}),
        JobState.CANCELLED: (Outcome.CANCELLED, {}),
        JobState.DEAD: (Outcome.FAIL, {"error_kind": "Broken", "permanent": "told_so"}),
        JobState.RETRYING: (Outcome.FAIL, {"error_kind": "Broken", "delay_ms": 600_000}),
    }
    left = count
    while left:
        claimed = live_queue.claim(min(left, 200))
        left -= len(claimed)
        if state in ended:
            outcome, details = ended[state]
            for job in claimed:
                live_queue.settle(job, outcome, **details)
    return ids


@pytest.mark.parametrize("state", list(JobState))
def test_jobs_that_enter_the_state_later_are_not_collected(
    live_queue: LiveQueue, runner: Runner, state: JobState
) -> None:
    before = bring(live_queue, state, 3)

    made = runner.create(ACTION_OF[state], queue=live_queue.name, state=state)
    if state is JobState.READY:
        live_queue.add_many(2)
    else:
        bring(live_queue, state, 2)
    ready = runner.collect(made)

    assert sorted(runner.chosen(made)) == sorted(before)
    assert (ready.state, ready.counts.total) == ("ready", 3)
    assert {job.id for job in ready.sample} == set(before)


@pytest.mark.parametrize("action", list(BulkAction))
def test_an_action_collects_only_the_states_it_applies_to(
    live_queue: LiveQueue, runner: Runner, action: BulkAction
) -> None:
    by_state: dict[JobState, str] = {
        state: bring(live_queue, state)[0] for state in JobState if state is not JobState.READY
    }
    by_state[JobState.READY] = bring(live_queue, JobState.READY)[0]

    made = runner.create(action, queue=live_queue.name)
    runner.collect(made)

    assert sorted(runner.chosen(made)) == sorted(by_state[state] for state in ACTION_STATES[action])


def test_collecting_resumes_at_its_cursor_while_jobs_leave(live_queue: LiveQueue, runner: Runner) -> None:
    ids = bring(live_queue, JobState.DEAD, 350)
    live_queue.age("dead", ids, by_ms=60_000)  # all at one instant: only the id orders them
    made = runner.create("retry", queue=live_queue.name)

    runner.step(made)
    seen = runner.chosen(made)
    for job_id in [*seen[50:], *sorted(set(ids) - set(seen))[:30]]:
        live_queue.run(delete_job(job_id))
    bring(live_queue, JobState.DEAD, 5)
    runner.collect(made)

    chosen = runner.chosen(made)
    assert len(chosen) == len(set(chosen))
    assert set(chosen) == set(seen) | set(sorted(set(ids) - set(seen))[30:])


def test_running_jobs_are_collected_once_despite_lease_renewals(live_queue: LiveQueue, runner: Runner) -> None:
    ids = live_queue.add_many(250)
    claimed = [job for _ in range(2) for job in live_queue.claim(125)]
    made = runner.create("cancel", queue=live_queue.name, state=JobState.RUNNING)

    runner.step(made)
    live_queue.renew(*claimed[:100], lease_ms=600_000)
    runner.step(made)
    live_queue.renew(*claimed[100:200], lease_ms=700_000)
    ready = runner.collect(made)

    assert ready.counts.total == 250
    assert sorted(runner.chosen(made)) == sorted(ids)


def test_groups_of_several_queues_are_one_operation(live_queue: LiveQueue, other: LiveQueue, runner: Runner) -> None:
    chosen: list[tuple[LiveQueue, str]] = []
    for queue, job_type, taken in (
        (live_queue, "a", True),
        (live_queue, "b", True),
        (live_queue, "c", False),
        (other, "a", False),
    ):
        job_id = queue.add(job_type)
        queue.kill(job_id, job_type=job_type)
        chosen += [(queue, job_id)] if taken else []
    wanted_there = other.add("d")
    other.kill(wanted_there, job_type="d")
    chosen.append((other, wanted_there))

    groups = tuple(BulkGroup(queue.name, queue.field(job_id, "fp") or "") for queue, job_id in chosen)
    made = runner.create("retry", groups=(*groups, BulkGroup(live_queue.name, "no such group")))
    ready = runner.collect(made)

    assert ready.counts.total == 3
    assert {(job.queue, job.id) for job in ready.sample} == {(queue.name, job_id) for queue, job_id in chosen}
    assert sorted(ready.queues) == sorted([live_queue.name, other.name])


def test_requests_for_different_groups_do_not_overlap() -> None:
    def of(*groups: BulkGroup, **more: Any) -> BulkRequest:
        return order("retry", {"groups": groups, **more})

    one, two, there = BulkGroup("mail", "a"), BulkGroup("mail", "b"), BulkGroup("shop", "a")

    assert of(one, two).may_overlap(of(two, there))
    assert of(one).may_overlap(of(queue="mail"))
    assert of(one).may_overlap(of(group="a"))
    assert not of(one).may_overlap(of(two))
    assert not of(one).may_overlap(of(there))
    assert not of(one).may_overlap(of(queue="shop"))
    assert not of(one, there).may_overlap(of(group="b"))


def test_tags_are_read_from_the_index_and_a_job_with_both_counts_once(live_queue: LiveQueue, runner: Runner) -> None:
    ids = [*live_queue.add_many(70, tags=("red", "blue")), live_queue.add(tags=("blue",))]
    live_queue.add_many(200)
    made = runner.create("cancel", q="tag:red tag:blue")
    runner.step(made)
    live_queue.add_many(300, tags=("blue",))  # now the states are the smaller source
    live_queue.add_many(300, tags=("red", "blue"))

    ready = Runner(live_queue, "two").collect(made)

    assert sorted(runner.chosen(made)) == sorted(ids)
    assert ready.counts.searched == 141


def test_excluded_jobs_are_not_collected(live_queue: LiveQueue, other: LiveQueue, runner: Runner) -> None:
    bring(live_queue, JobState.COMPLETED, tags=("order:7",))  # cannot be cancelled
    wanted = live_queue.add(tags=("order:7",))
    live_queue.add("mail", tags=("order:7",))
    live_queue.add_many(5)
    other.add(tags=("order:7",))

    for word in ("order:7", "tag:order:7"):
        ready = runner.collect(runner.create("cancel", q=f"{word} -type:mail -queue:other"))
        assert [job.id for job in ready.sample] == [wanted]


def test_all_filters_must_match(live_queue: LiveQueue, runner: Runner) -> None:
    wanted = bring(live_queue, JobState.DEAD, 2, tags=("red", 'odd","tag'))
    bring(live_queue, JobState.DEAD, 1, tags=("blue",))
    bring(live_queue, JobState.DEAD, 1)
    other = live_queue.add("other", tags=("red",))
    live_queue.kill(other, job_type="other")

    def found(**filters: Any) -> list[str]:
        made = runner.create("retry", queue=live_queue.name, **filters)
        runner.collect(made)
        return sorted(runner.chosen(made))

    assert found(tag="red", type="work") == sorted(wanted)
    assert found(tag="red") == sorted([*wanted, other])
    assert found(tag='odd","tag') == sorted(wanted)
    assert found(tag="odd") == []
    assert found(type="other") == [other]
    assert found(group=live_queue.field(other, "fp")) == [other]
    assert found(group="no such group") == []
    live_queue.run(retry_job(other, action_id="a" * 32))
    live_queue.kill(other, job_type="other")
    assert found(operation="a" * 32) == [other]
    assert found(operation="a" * 31) == []
    assert found(id=(other, wanted[0], "00000000-0000-4000-8000-000000000000")) == sorted([other, wanted[0]])
    assert found(id=(other,), type="work") == []
    assert found(error="no such words") == []
    died_at = datetime_or_none(live_queue.field(other, "finished_at"))
    assert died_at is not None
    live_queue.raw.hset(live_queue.record_key(other), "finished_at", live_queue.now_ms() - 3_600_000)
    assert found(finished="<-30m") == [other]
    assert other not in found(finished="30m")
    assert len(found(created=f"<{(died_at + timedelta(minutes=1)).isoformat()}")) == 5
    assert found(created=f">={(died_at + timedelta(minutes=1)).isoformat()}") == []


def test_error_text_matches_as_in_a_search(live_queue: LiveQueue, runner: Runner) -> None:
    long, short = live_queue.add(), live_queue.add()
    live_queue.kill(long, error_kind="Timeout", error_message="x" * 100 + " Pay.Example is away")
    live_queue.kill(short, error_kind="ValueError", error_message="bad address")

    def found(words: str, **filters: Any) -> list[str]:
        made = runner.create("retry", queue=live_queue.name, error=words, **filters)
        runner.collect(made)
        return runner.chosen(made)

    assert found("pay.EXAMPLE is") == [long]
    assert found("valueerror: BAD") == [short]
    assert found("%a") == []
    assert found("bad address", id=(long, short)) == [short]


def test_a_state_filter_excludes_other_states(live_queue: LiveQueue, runner: Runner) -> None:
    waiting = [bring(live_queue, state)[0] for state in (JobState.SCHEDULED, JobState.RETRYING)]
    bring(live_queue, JobState.READY)
    bring(live_queue, JobState.RUNNING)

    made = runner.create("cancel", queue=live_queue.name, state=(JobState.SCHEDULED, JobState.RETRYING))
    runner.collect(made)

    assert sorted(runner.chosen(made)) == sorted(waiting)


def test_jobs_given_by_id_are_collected_once_in_their_current_state(live_queue: LiveQueue, runner: Runner) -> None:
    """A selection by hand: at most a thousand ids, of which some moved on between the look and the click."""
    dead = bring(live_queue, JobState.DEAD, 150)
    gone, moved = dead[0], dead[1]
    live_queue.run(delete_job(gone))
    live_queue.run(retry_job(moved, action_id="by hand"))

    made = runner.create("retry", id=(*dead, *dead))
    assert runner.step(made) == "ok"
    ready = runner.collect(made)

    assert sorted(runner.chosen(made)) == sorted(dead[2:])
    assert (ready.counts.total, ready.counts.searched) == (148, 148)


def test_jobs_of_all_queues_are_found(live_queue: LiveQueue, runner: Runner) -> None:
    with LiveQueue(live_queue.url, "second") as second:
        [here], [there] = bring(live_queue, JobState.DEAD), bring(second, JobState.DEAD)
        bring(LiveQueue(live_queue.url, "third"), JobState.COMPLETED)

        ready = runner.collect(runner.create("retry", state=JobState.DEAD))

    assert sorted(ready.queues) == sorted([live_queue.name, "second"])
    assert {(job.id, job.queue) for job in ready.sample} == {(here, live_queue.name), (there, "second")}
    assert not live_queue.raw.exists(f"lf:{{third}}:bulk:{ready.id}")


def test_collecting_stops_at_the_limit(live_queue: LiveQueue, runner: Runner) -> None:
    bring(live_queue, JobState.DEAD, 130)

    ready = runner.collect(runner.create("retry", queue=live_queue.name), most=120)

    assert (ready.counts.total, ready.is_cut) == (120, True)
    assert not runner.collect(runner.create("retry", queue=live_queue.name)).is_cut


def test_a_lost_reply_makes_no_step_twice(live_queue: LiveQueue, runner: Runner) -> None:
    ids = bring(live_queue, JobState.DEAD, 150)
    made = runner.create("retry", queue=live_queue.name)
    work = runner.work(made)

    for _ in range(2):
        assert live_queue.run(replies_lost(collect_jobs(work, term=runner.term, max_jobs=1000))) == "already_done"

    assert runner.step(made) == FINISHED
    assert sorted(runner.chosen(made)) == sorted(ids)
    assert work.counts().total == 150


def test_a_new_runner_resumes_and_the_old_one_is_fenced(live_queue: LiveQueue, runner: Runner) -> None:
    ids = bring(live_queue, JobState.DEAD, 250)
    made = runner.create("retry", queue=live_queue.name)
    runner.step(made)

    second = Runner(live_queue, "two")
    assert second.term > runner.term
    second.step(made)

    assert runner.step(made) == "fenced"
    ready = second.collect(made)
    assert ready.counts.total == 250
    assert sorted(second.chosen(made)) == sorted(ids)


def test_collecting_changes_no_job(live_queue: LiveQueue, runner: Runner) -> None:
    bring(live_queue, JobState.DEAD, 20)
    bring(live_queue, JobState.COMPLETED, 20)
    made = runner.create("delete", queue=live_queue.name)

    with live_queue.unchanged():
        runner.collect(made)
        live_queue.run(drop_progress(runner.work(made)))


@pytest.mark.parametrize(("q", "expected"), [("7", {"field", "tag"}), ("-7", {"undeclared", "other"})])
def test_a_word_selects_the_jobs_that_its_list_shows(
    live_queue: LiveQueue, runner: Runner, q: str, expected: set[str]
) -> None:
    live_queue.run(publish_search_fields({"field": ["order"]}))
    values = {"field": "order:7", "undeclared": "customer:7", "other": "order:8"}
    live_queue.run(
        enqueue_jobs([replace(new_job(name, queue=live_queue.name), search=(tag,)) for name, tag in values.items()])
    )
    live_queue.add(type="tag", tags=("order:7",))

    ready = runner.collect(runner.create("delete", q=q))

    assert {job.type for job in ready.sample} == expected
    assert {job.type for job in live_queue.run(find_jobs(parse_query(q))).items} == expected
    assert live_queue.run(count_jobs(parse_query(q))).by_type == dict.fromkeys(expected, 1)


@pytest.mark.parametrize(
    ("q", "message"),
    [("-queue:lien", "lien"), ("-created:-1d..-7d", "write -7d..-1d"), ("-priority:9..1", "write 1..9")],
)
def test_a_mistyped_exclusion_is_refused_instead_of_selecting_all_jobs(
    live_queue: LiveQueue, runner: Runner, q: str, message: str
) -> None:
    live_queue.add()
    with pytest.raises((BadInput, QueueNotFound), match=message):
        runner.create("delete", q=q)


def keep_result(live_queue: LiveQueue, *, keep_ms: int = 600_000, **fields: Any) -> str:
    job_id = live_queue.add(**fields)
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE, keep_result_ms=keep_ms)
    return job_id


def end_retention(live_queue: LiveQueue, *ids: str) -> None:
    live_queue.age("completed", list(ids), 2 * 86_400_000)
    assert live_queue.sweep().trimmed == len(ids)


@pytest.mark.parametrize(
    "query", ["tag:ada", "tag:ada tag:eve", "ada", "7", "order:7", "key:acme", "creator:shop", "id:{id}", "{id}"]
)
def test_an_erasure_finds_a_kept_result_after_the_retention(live_queue: LiveQueue, runner: Runner, query: str) -> None:
    live_queue.run(publish_search_fields({"work": ["order"]}))
    erased = keep_result(live_queue, tags=("ada", "order:7"), key="acme", created_by="shop")
    other = keep_result(live_queue, tags=("bob",))
    end_retention(live_queue, erased, other)

    deleted = runner.do("delete", q=query.format(id=erased)).counts()
    runner.do("erase", q=f"id:{erased}")
    live_queue.foreign = 1  # the totals count it as trimmed and as deleted

    assert (deleted.total, deleted.done, deleted.searched, deleted.kept) == (1, 1, 1, 1)
    assert (live_queue.raw.keys(f"*{erased}*"), live_queue.state(other)) == ([], "completed")
    assert live_queue.raw.keys("*:index:kept:*") == [live_queue.key("index:kept:tag:bob").encode()]


@pytest.mark.parametrize("query", ["tag:ada", "key:acme", "{id}"])
def test_a_kept_result_that_ran_again_counts_once(live_queue: LiveQueue, runner: Runner, query: str) -> None:
    job_id = keep_result(live_queue, tags=("ada",), key="acme")
    end_retention(live_queue, job_id)
    live_queue.run(requeue_job(job_id, action_id="op"))
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE)

    counts = runner.do("delete", q=query.format(id=job_id)).counts()
    live_queue.foreign = 1  # the totals count it as trimmed and as deleted

    assert (counts.total, counts.kept) == (1, 0)


@pytest.mark.parametrize(
    ("action", "query"), [("delete", "queue:line"), ("delete", "tag:ada state:dead"), ("requeue", "tag:ada")]
)
def test_other_operations_leave_such_a_result(live_queue: LiveQueue, runner: Runner, action: str, query: str) -> None:
    end_retention(live_queue, keep_result(live_queue, tags=("ada",)))

    assert runner.do(action, q=query).found == 0


def test_a_result_whose_retention_ends_during_the_count_counts_once(live_queue: LiveQueue, runner: Runner) -> None:
    ids = [keep_result(live_queue, tags=("ada",)) for _ in range(120)]
    operation = runner.create("delete", q="tag:ada")
    runner.step(operation)
    end_retention(live_queue, *ids)

    assert runner.collect(operation).counts.total == 120


def test_the_list_of_kept_results_expires_with_them(live_queue: LiveQueue) -> None:
    index = live_queue.key("index:kept:tag:ada")
    live_queue.raw.zadd(index, {"expired": 1})
    longer, shorter = keep_result(live_queue, keep_ms=3_600_000, tags=("ada",)), keep_result(live_queue, tags=("ada",))
    end_retention(live_queue, longer)
    end_retention(live_queue, shorter)

    assert live_queue.raw.zrange(index, 0, -1) == [shorter.encode(), longer.encode()]
    assert 600 < live_queue.raw.ttl(index) <= 3600
