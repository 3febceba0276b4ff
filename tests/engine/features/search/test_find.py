"""Finding jobs in several queues and states."""

import random
from collections.abc import Iterator
from typing import Any, cast

import pytest

from leaseforge.core.transitions.actions.jobs import cancel_job, delete_job, retry_job
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.search.find import JobPage, find_jobs
from leaseforge.model import limits
from leaseforge.model.errors import BadInput, QueueNotFound
from leaseforge.model.jobs import Job
from leaseforge.model.query import JobQuery, parse_query
from leaseforge.model.ranges import format_time
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from leaseforge.store.call import Pipeline, Plan
from tests.support.live_queue import LiveQueue


def pages(live_queue: LiveQueue, query: JobQuery, limit: int = 100) -> Iterator[JobPage]:
    cursor = None
    while True:
        page = live_queue.run(find_jobs(query, cursor=cursor, limit=limit))
        yield page
        if (cursor := page.next) is None:
            return


def found(live_queue: LiveQueue, limit: int = 100, **values: Any) -> list[str]:
    return [job.id for page in pages(live_queue, JobQuery().narrow(**values), limit) for job in page.items]


def iso(ms: int) -> str:
    return format_time("created", ms)


def ended(live_queue: LiveQueue, count: int, outcome: Outcome = Outcome.FAIL, **fields: Any) -> list[str]:
    """Jobs that ended one after the other, a second apart, the newest first."""
    ids = live_queue.add_many(count, **fields)
    state = "dead" if outcome is Outcome.FAIL else "completed"
    for place, claimed in enumerate(live_queue.claim(count)):
        live_queue.settle(claimed, outcome, permanent="told_so" if outcome is Outcome.FAIL else "")
        live_queue.age(state, [claimed.id], (count - place) * 1000)
    return ids[::-1]


@pytest.fixture
def other(live_queue: LiveQueue) -> Iterator[LiveQueue]:
    with LiveQueue(live_queue.url, "other") as queue:
        yield queue
        queue.audit()


def test_states_follow_each_other_and_each_has_its_order(live_queue: LiveQueue) -> None:
    dead = ended(live_queue, 2)
    completed = ended(live_queue, 2, Outcome.COMPLETE)
    live_queue.age("completed", completed[:1], 500)
    live_queue.age("completed", completed[1:], 5000)
    live_queue.add()
    running = live_queue.claim_one().id
    later, soon = live_queue.add(delay_ms=90_000), live_queue.add(delay_ms=60_000)
    low, high = live_queue.add(priority=-1), live_queue.add(priority=1)

    everything = [running, high, low, soon, later, completed[0], *dead, completed[1]]

    for limit in (1, 2, 3, 100):
        assert found(live_queue, limit) == everything
    assert {page.total for page in pages(live_queue, JobQuery(), 2)} == {len(everything)}


@pytest.mark.parametrize("limit", [1, 7, 100])
def test_queues_are_merged_by_what_their_sets_are_sorted_by(
    live_queue: LiveQueue, other: LiveQueue, limit: int
) -> None:
    ids = []
    for number in range(20):
        queue = live_queue if number % 3 else other
        ids.append(queue.add(delay_ms=600_000))
        queue.make_due(ids[-1], at_ms=queue.now_ms() + 60_000 + number)

    listed = [
        job for page in pages(live_queue, JobQuery().narrow(state=(JobState.SCHEDULED,)), limit) for job in page.items
    ]

    assert [job.id for job in listed] == ids
    assert {job.queue for job in listed} == {"line", "other"}


def test_equal_times_are_ordered_by_id(live_queue: LiveQueue, other: LiveQueue) -> None:
    ids = live_queue.add_many(15, delay_ms=600_000) + other.add_many(15, delay_ms=600_000)
    at_ms = live_queue.now_ms() + 60_000
    live_queue.make_due(*ids, at_ms=at_ms)
    other.make_due(*ids, at_ms=at_ms)
    dead = ended(live_queue, 12) + ended(other, 12)
    for queue in (live_queue, other):
        queue.age("dead", dead, 0)
        for job_id in dead:
            queue.raw.zadd(queue.key("dead"), {job_id: at_ms}, xx=True)

    assert found(live_queue, 4, state=(JobState.SCHEDULED,)) == sorted(ids)
    assert found(live_queue, 5, state=(JobState.DEAD,)) == sorted(dead, reverse=True)


def test_a_cursor_survives_added_and_removed_jobs(live_queue: LiveQueue) -> None:
    ids = live_queue.add_many(10)
    first = live_queue.run(find_jobs(JobQuery(), limit=4))
    for job_id in ids[:4]:
        live_queue.run(delete_job(job_id))
    urgent = live_queue.add(priority=9)
    last = live_queue.add()

    rest = live_queue.run(find_jobs(JobQuery(), cursor=first.next, limit=100))

    assert [job.id for job in first.items] == ids[:4]
    assert [job.id for job in rest.items] == [*ids[4:], last]
    assert urgent not in {job.id for job in rest.items}
    assert rest.total == 8


@pytest.mark.parametrize("tag", [",", '","', '"', "[", "]", "\\", "a,b", "ä", "\N{PILE OF POO}", "%", "é".upper()])
def test_a_tag_matches_exactly(live_queue: LiveQueue, tag: str) -> None:
    live_queue.add(tags=("a", "b", "c,d", 'e"f', "x\\"))
    wanted = live_queue.add(tags=("a", tag, "b"))

    assert found(live_queue, tag=tag) == [wanted]


def test_times_bound_what_is_found(live_queue: LiveQueue) -> None:
    ids = ended(live_queue, 10, Outcome.COMPLETE)
    now = live_queue.now_ms()
    for place, job_id in enumerate(ids):
        at = now - 1000 * place
        live_queue.raw.zadd(live_queue.key("completed"), {job_id: at})
        live_queue.raw.hset(live_queue.record_key(job_id), mapping={"finished_at": at, "created_at": at - 500})

    assert found(live_queue, finished=f"{iso(now - 3000)}..{iso(now - 1001)}") == ids[2:4]
    assert found(live_queue, finished=f"<{iso(now - 7000)}") == ids[8:]
    assert found(live_queue, created=f">={iso(now - 1500)}") == ids[:2]
    assert found(live_queue, created=f"<{iso(now - 9000)}") == ids[9:]
    page, *_ = pages(live_queue, JobQuery().narrow(finished=f"{iso(now - 3000)}..{iso(now - 1001)}"), limit=2)
    assert page.candidates == 2


def test_text_is_found_in_the_head_and_in_the_whole_of_an_error(live_queue: LiveQueue) -> None:
    message = "no route to host " + "x" * 300 + " Needle in the END"
    live_queue.add_many(3)
    failed, other_one, poison = live_queue.claim(3)
    live_queue.settle(failed, Outcome.FAIL, error_kind="ConnectError", error_message=message, max_attempts=1)
    live_queue.settle(other_one, Outcome.FAIL, error_kind="ValueError", error_message="odd", max_attempts=1)
    live_queue.settle(poison, Outcome.FAIL, permanent="bad_payload")

    assert found(live_queue, error="connecterror") == [failed.id]
    assert found(live_queue, error="NO ROUTE") == [failed.id]
    assert found(live_queue, error="needle in the end") == [failed.id]
    assert found(live_queue, error="valueerror: odd") == [other_one.id]
    assert found(live_queue, error="bad_payload") == [poison.id]
    assert found(live_queue, error="%a") == []


def test_jobs_are_found_by_the_operation_that_acted_on_them_last(live_queue: LiveQueue) -> None:
    ids = ended(live_queue, 3, Outcome.FAIL)
    for job_id, operation in zip(ids, ("a", "b", "a"), strict=True):
        live_queue.run(retry_job(job_id, action_id=operation))
    live_queue.run(cancel_job(ids[2], action_id="c"))

    assert found(live_queue, operation="a") == [ids[0]]
    assert found(live_queue, operation="b") == [ids[1]]
    assert found(live_queue, operation="c", state=(JobState.CANCELLED,)) == [ids[2]]
    assert found(live_queue, operation="d") == []


def test_a_group_is_listed_exactly_over_all_queues(live_queue: LiveQueue, other: LiveQueue) -> None:
    ids = []
    for queue in (live_queue, other, live_queue):
        ids.append(queue.add())
        queue.settle(queue.claim_one(), Outcome.FAIL, error_kind="E", error_message="no 1", max_attempts=1)
        queue.age("dead", ids[-1:], 1000 - 100 * len(ids))
        queue.raw.zadd(
            queue.key(f"index:error:{queue.job(ids[-1]).group}"), {ids[-1]: queue.now_ms() - 1000 + len(ids)}
        )
    live_queue.add()
    live_queue.settle(live_queue.claim_one(), Outcome.FAIL, error_kind="Another", max_attempts=1)
    group = live_queue.job(ids[0]).group

    page = live_queue.run(find_jobs(JobQuery().narrow(state=(JobState.DEAD,), group=group), limit=100))

    assert [job.id for job in page.items] == ids[::-1]
    assert (page.total, page.next) == (3, None)
    assert found(live_queue, queue="other", state=(JobState.DEAD,), group=group) == [ids[1]]
    assert found(live_queue, state=(JobState.DEAD,), group="nothing") == []


def test_a_page_scans_a_limited_number_of_jobs_and_returns_a_cursor(
    live_queue: LiveQueue, other: LiveQueue, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "MAX_SEARCHED", 300)
    live_queue.add_many(450)
    wanted = [live_queue.add(type="rare"), other.add(type="rare", delay_ms=60_000)]
    other.add_many(330)
    wanted.insert(0, other.add(type="rare"))

    seen = list(pages(live_queue, parse_query("-type:work"), limit=10))

    assert [job.id for page in seen for job in page.items] == wanted
    assert len(seen) > 2
    assert all(page.searched <= 300 + limits.CHUNK for page in seen)
    assert {page.candidates for page in seen} == {783}


def test_a_search_by_type_skips_queues_and_states_without_it(live_queue: LiveQueue, other: LiveQueue) -> None:
    other.add_many(5)
    live_queue.add_many(5, delay_ms=60_000)
    live_queue.add()
    wanted = live_queue.add(type="rare")

    [page] = pages(live_queue, parse_query("type:none type:rare"))

    assert ([job.id for job in page.items], page.searched) == ([wanted], 2)
    with live_queue.planted("type_counts", b"foreign"):
        assert found(live_queue, type="rare") == [wanted]


def test_a_damaged_record_is_listed_but_matches_nothing(live_queue: LiveQueue) -> None:
    ids = live_queue.add_many(3)
    with live_queue.planted(f"job:{ids[1]}", b"not a record"):
        listed: list[Job] = list(live_queue.run(find_jobs(JobQuery(), limit=10)).items)
        assert [job.id for job in listed] == ids
        assert found(live_queue, type="work") == [ids[0], ids[2]]


def test_a_foreign_key_in_the_place_of_a_set_hides_no_other_queue(live_queue: LiveQueue, other: LiveQueue) -> None:
    live_queue.add(delay_ms=60_000)
    ids = other.add_many(2)
    with live_queue.planted("scheduled", b"foreign"):
        assert found(live_queue) == ids


ODD_MEMBERS = (b"\xff\x00" * 400, b"x", b"\xff" * 200, b"")


def test_an_invalid_set_member_does_not_stop_the_scan(live_queue: LiveQueue) -> None:
    ids = sorted(live_queue.add_many(2, delay_ms=60_000))
    dead = ended(live_queue, 2)
    for state in ("scheduled", "dead"):
        live_queue.raw.zadd(live_queue.key(state), dict.fromkeys(ODD_MEMBERS, live_queue.now_ms() + 10_000))

    listed = found(live_queue, 1)

    assert [job_id for job_id in listed if job_id in {*ids, *dead}] == [*ids, *dead]
    assert len(listed) == 4 + 2 * len(ODD_MEMBERS)
    for state in ("scheduled", "dead"):
        live_queue.raw.zrem(live_queue.key(state), *ODD_MEMBERS)


@pytest.mark.parametrize("cursor", ["", "x", "0:9", "-1:0", "1:3", "0:1:2", "0:1:nan:00", "0:1:5:xyz", "0:1:5:00:00"])
def test_an_invalid_cursor_is_refused(live_queue: LiveQueue, cursor: str) -> None:
    live_queue.add()
    with pytest.raises(BadInput, match="cursor"):
        live_queue.run(find_jobs(JobQuery(), cursor=cursor))


def test_an_unknown_queue_raises_and_no_queues_give_an_empty_page(live_queue: LiveQueue) -> None:
    with pytest.raises(QueueNotFound):
        live_queue.run(find_jobs(JobQuery().narrow(queue="nowhere")))
    assert live_queue.run(find_jobs(JobQuery())) == JobPage((), 0, 0, 0, None, 0)


def test_a_page_reads_only_a_few_jobs_from_each_of_many_queues(live_queue: LiveQueue) -> None:
    live_queue.run(enqueue_jobs([new_job("work", queue=f"q{number}") for number in range(60) for _ in range(5)]))

    first = live_queue.run(find_jobs(JobQuery().narrow(state=(JobState.READY,)), limit=20))

    assert (len(first.items), first.total) == (20, 300)
    assert first.searched <= 200
    assert len(found(live_queue, 50)) == 300
    live_queue.raw.flushdb()


def spread(live_queue: LiveQueue, queues: int, each: int) -> list[str]:
    """Jobs of many queues that are due one after another, those of a queue at random places; in their order."""
    names = [f"q{number:02}" for number in range(queues)]
    new = [new_job("work", queue=name, delay_ms=600_000) for name in names for _ in range(each)]
    live_queue.run(enqueue_jobs(new))
    random.Random(7).shuffle(new)
    for place, job in enumerate(new):
        live_queue.raw.zadd(f"lf:{{{job.queue}}}:scheduled", {job.id: live_queue.now_ms() + 60_000 + place}, xx=True)
    return [job.id for job in new]


@pytest.mark.parametrize(
    "limit", [7, *(pytest.param(limit, marks=pytest.mark.soak) for limit in (1, 2, 11, 12, 13, 100))]
)
@pytest.mark.slow
def test_pages_of_far_more_queues_than_a_page_has_rows_hold_each_job_once_and_in_order(
    live_queue: LiveQueue, limit: int
) -> None:
    ids = spread(live_queue, queues=24, each=4)

    assert found(live_queue, limit) == ids
    live_queue.raw.flushdb()


@pytest.mark.slow
@pytest.mark.parametrize("leaving", [1, 3, 20])
def test_jobs_removed_during_a_read_hide_no_others(live_queue: LiveQueue, leaving: int) -> None:
    ids = spread(live_queue, queues=24, each=4)
    met = 0

    def disturbed() -> Plan[JobPage]:
        nonlocal met
        plan = find_jobs(JobQuery(), limit=5)
        step = next(plan)
        while True:
            answer = yield step
            if isinstance(step, Pipeline) and step.calls[0].script.name == "read_set_sizes":
                met += 1
                for job_id in ids[:leaving]:
                    yield from delete_job(job_id)
            try:
                step = plan.send(answer)
            except StopIteration as end:
                return cast(JobPage, end.value)

    first = live_queue.run(disturbed())

    assert met == 1
    assert [job.id for job in first.items] == ids[leaving : leaving + 5]
    rest = [job.id for page in _from(live_queue, first.next) for job in page.items]
    assert rest == ids[leaving + 5 :]
    live_queue.raw.flushdb()


def _from(live_queue: LiveQueue, cursor: str | None) -> Iterator[JobPage]:
    while cursor is not None:
        page = live_queue.run(find_jobs(JobQuery(), cursor=cursor, limit=5))
        yield page
        cursor = page.next


def test_a_job_that_stops_matching_before_its_record_is_read_is_left_out(live_queue: LiveQueue) -> None:
    first, second = live_queue.add_many(2)
    plan = find_jobs(parse_query("state:waiting"))
    step = next(plan)

    def interrupted() -> Plan[None]:
        nonlocal step
        while not (isinstance(step, Pipeline) and step.calls[0].script.name == "read_matches"):
            step = plan.send((yield step))
        yield from cancel_job(first, action_id="a")
        reply = yield step
        with pytest.raises(StopIteration) as end:
            plan.send(reply)
        assert [job.id for job in end.value.value.items] == [second]

    live_queue.run(interrupted())
