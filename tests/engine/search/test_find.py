"""Finding jobs in several queues and states."""

import random
from collections.abc import Iterator
from typing import Any, cast

import pytest

from leaseforge import limits
from leaseforge.errors import BadInput, QueueNotFound
from leaseforge.jobs import Job, JobState
from leaseforge.search.find import JobPage, find_jobs
from leaseforge.search.query import JobQuery, parse_query
from leaseforge.search.ranges import format_time
from leaseforge.store.call import Batch, Plan
from leaseforge.transitions.enqueue import enqueue_jobs
from leaseforge.transitions.operator import cancel_job, delete_job, retry_job
from leaseforge.transitions.worker import Outcome
from leaseforge.validation import new_job
from tests.support.live_queue import LiveQueue


def pages(line: LiveQueue, query: JobQuery, limit: int = 100) -> Iterator[JobPage]:
    cursor = None
    while True:
        page = line.run(find_jobs(query, cursor=cursor, limit=limit))
        yield page
        if (cursor := page.next) is None:
            return


def found(line: LiveQueue, limit: int = 100, **values: Any) -> list[str]:
    return [job.id for page in pages(line, JobQuery().narrow(**values), limit) for job in page.items]


def iso(ms: int) -> str:
    return format_time("created", ms)


def ended(line: LiveQueue, count: int, outcome: Outcome = Outcome.FAIL, **fields: Any) -> list[str]:
    """Jobs that ended one after the other, a second apart, the newest first."""
    ids = line.add_many(count, **fields)
    state = "dead" if outcome is Outcome.FAIL else "completed"
    for place, claimed in enumerate(line.claim(count)):
        line.settle(claimed, outcome, permanent="told_so" if outcome is Outcome.FAIL else "")
        line.age(state, [claimed.id], (count - place) * 1000)
    return ids[::-1]


@pytest.fixture
def other(line: LiveQueue) -> Iterator[LiveQueue]:
    with LiveQueue(line.url, "other") as queue:
        yield queue
        queue.audit()


def test_states_follow_each_other_and_each_has_its_order(line: LiveQueue) -> None:
    dead = ended(line, 2)
    completed = ended(line, 2, Outcome.COMPLETE)
    line.age("completed", completed[:1], 500)
    line.age("completed", completed[1:], 5000)
    line.add()
    running = line.claim_one().id
    later, soon = line.add(delay_ms=90_000), line.add(delay_ms=60_000)
    low, high = line.add(priority=-1), line.add(priority=1)

    everything = [running, high, low, soon, later, completed[0], *dead, completed[1]]

    for limit in (1, 2, 3, 100):
        assert found(line, limit) == everything
    assert {page.total for page in pages(line, JobQuery(), 2)} == {len(everything)}


@pytest.mark.parametrize("limit", [1, 7, 100])
def test_queues_are_merged_by_what_their_sets_are_sorted_by(line: LiveQueue, other: LiveQueue, limit: int) -> None:
    ids = []
    for number in range(20):
        queue = line if number % 3 else other
        ids.append(queue.add(delay_ms=600_000))
        queue.make_due(ids[-1], at_ms=queue.now_ms() + 60_000 + number)

    listed = [job for page in pages(line, JobQuery().narrow(state=(JobState.SCHEDULED,)), limit) for job in page.items]

    assert [job.id for job in listed] == ids
    assert {job.queue for job in listed} == {"line", "other"}


def test_equal_times_are_told_apart_by_id(line: LiveQueue, other: LiveQueue) -> None:
    ids = line.add_many(15, delay_ms=600_000) + other.add_many(15, delay_ms=600_000)
    at_ms = line.now_ms() + 60_000
    line.make_due(*ids, at_ms=at_ms)
    other.make_due(*ids, at_ms=at_ms)
    dead = ended(line, 12) + ended(other, 12)
    for queue in (line, other):
        queue.age("dead", dead, 0)
        for job_id in dead:
            queue.raw.zadd(queue.key("dead"), {job_id: at_ms}, xx=True)

    assert found(line, 4, state=(JobState.SCHEDULED,)) == sorted(ids)
    assert found(line, 5, state=(JobState.DEAD,)) == sorted(dead, reverse=True)


def test_a_page_goes_on_where_the_last_one_ended_whatever_came_or_went(line: LiveQueue) -> None:
    ids = line.add_many(10)
    first = line.run(find_jobs(JobQuery(), limit=4))
    for job_id in ids[:4]:
        line.run(delete_job(job_id))
    urgent = line.add(priority=9)
    last = line.add()

    rest = line.run(find_jobs(JobQuery(), cursor=first.next, limit=100))

    assert [job.id for job in first.items] == ids[:4]
    assert [job.id for job in rest.items] == [*ids[4:], last]
    assert urgent not in {job.id for job in rest.items}
    assert rest.total == 8


@pytest.mark.parametrize("tag", [",", '","', '"', "[", "]", "\\", "a,b", "ä", "\N{PILE OF POO}", "%", "é".upper()])
def test_a_tag_is_only_itself(line: LiveQueue, tag: str) -> None:
    line.add(tags=("a", "b", "c,d", 'e"f', "x\\"))
    wanted = line.add(tags=("a", tag, "b"))

    assert found(line, tag=tag) == [wanted]


def test_times_bound_what_is_found(line: LiveQueue) -> None:
    ids = ended(line, 10, Outcome.COMPLETE)
    now = line.now_ms()
    for place, job_id in enumerate(ids):
        at = now - 1000 * place
        line.raw.zadd(line.key("completed"), {job_id: at})
        line.raw.hset(line.record_key(job_id), mapping={"finished_at": at, "created_at": at - 500})

    assert found(line, finished=f"{iso(now - 3000)}..{iso(now - 1001)}") == ids[2:4]
    assert found(line, finished=f"<{iso(now - 7000)}") == ids[8:]
    assert found(line, created=f">={iso(now - 1500)}") == ids[:2]
    assert found(line, created=f"<{iso(now - 9000)}") == ids[9:]
    page, *_ = pages(line, JobQuery().narrow(finished=f"{iso(now - 3000)}..{iso(now - 1001)}"), limit=2)
    assert page.candidates == 2


def test_text_is_found_in_the_head_and_in_the_whole_of_an_error(line: LiveQueue) -> None:
    message = "no route to host " + "x" * 300 + " Needle in the END"
    line.add_many(3)
    failed, other_one, poison = line.claim(3)
    line.settle(failed, Outcome.FAIL, error_kind="ConnectError", error_message=message, max_attempts=1)
    line.settle(other_one, Outcome.FAIL, error_kind="ValueError", error_message="odd", max_attempts=1)
    line.settle(poison, Outcome.FAIL, permanent="bad_payload")

    assert found(line, error="connecterror") == [failed.id]
    assert found(line, error="NO ROUTE") == [failed.id]
    assert found(line, error="needle in the end") == [failed.id]
    assert found(line, error="valueerror: odd") == [other_one.id]
    assert found(line, error="bad_payload") == [poison.id]
    assert found(line, error="%a") == []


def test_jobs_are_found_by_the_operation_that_acted_on_them_last(line: LiveQueue) -> None:
    ids = ended(line, 3, Outcome.FAIL)
    for job_id, operation in zip(ids, ("a", "b", "a"), strict=True):
        line.run(retry_job(job_id, action_id=operation))
    line.run(cancel_job(ids[2], action_id="c"))

    assert found(line, operation="a") == [ids[0]]
    assert found(line, operation="b") == [ids[1]]
    assert found(line, operation="c", state=(JobState.CANCELLED,)) == [ids[2]]
    assert found(line, operation="d") == []


def test_a_group_is_listed_exactly_over_all_queues(line: LiveQueue, other: LiveQueue) -> None:
    ids = []
    for queue in (line, other, line):
        ids.append(queue.add())
        queue.settle(queue.claim_one(), Outcome.FAIL, error_kind="E", error_message="no 1", max_attempts=1)
        queue.age("dead", ids[-1:], 1000 - 100 * len(ids))
        queue.raw.zadd(
            queue.key(f"index:error:{queue.job(ids[-1]).group}"), {ids[-1]: queue.now_ms() - 1000 + len(ids)}
        )
    line.add()
    line.settle(line.claim_one(), Outcome.FAIL, error_kind="Another", max_attempts=1)
    group = line.job(ids[0]).group

    page = line.run(find_jobs(JobQuery().narrow(state=(JobState.DEAD,), group=group), limit=100))

    assert [job.id for job in page.items] == ids[::-1]
    assert (page.total, page.next) == (3, None)
    assert found(line, queue="other", state=(JobState.DEAD,), group=group) == [ids[1]]
    assert found(line, state=(JobState.DEAD,), group="nothing") == []


def test_a_page_looks_at_a_bounded_number_of_jobs_and_leads_on(
    line: LiveQueue, other: LiveQueue, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "MAX_SEARCHED", 300)
    line.add_many(450)
    wanted = [line.add(type="rare"), other.add(type="rare", delay_ms=60_000)]
    other.add_many(330)
    wanted.insert(0, other.add(type="rare"))

    seen = list(pages(line, JobQuery().narrow(type="rare"), limit=10))

    assert [job.id for page in seen for job in page.items] == wanted
    assert len(seen) > 2
    assert all(page.searched <= 300 + limits.CHUNK for page in seen)
    assert {page.candidates for page in seen} == {783}


def test_a_search_by_type_skips_queues_and_states_without_it(line: LiveQueue, other: LiveQueue) -> None:
    other.add_many(5)
    line.add_many(5, delay_ms=60_000)
    line.add()
    wanted = line.add(type="rare")

    [page] = pages(line, parse_query("type:none type:rare"))

    assert ([job.id for job in page.items], page.searched) == ([wanted], 2)
    with line.planted("type_counts", b"foreign"):
        assert found(line, type="rare") == [wanted]


def test_a_damaged_record_is_listed_but_matches_nothing(line: LiveQueue) -> None:
    ids = line.add_many(3)
    with line.planted(f"job:{ids[1]}", b"not a record"):
        listed: list[Job] = list(line.run(find_jobs(JobQuery(), limit=10)).items)
        assert [job.id for job in listed] == ids
        assert found(line, type="work") == [ids[0], ids[2]]


def test_a_foreign_key_in_the_place_of_a_set_hides_no_other_queue(line: LiveQueue, other: LiveQueue) -> None:
    line.add(delay_ms=60_000)
    ids = other.add_many(2)
    with line.planted("scheduled", b"foreign"):
        assert found(line) == ids


ODD_MEMBERS = (b"\xff\x00" * 400, b"x", b"\xff" * 200, b"")


def test_a_member_that_is_none_of_ours_stops_no_walk(line: LiveQueue) -> None:
    ids = sorted(line.add_many(2, delay_ms=60_000))
    dead = ended(line, 2)
    for state in ("scheduled", "dead"):
        line.raw.zadd(line.key(state), dict.fromkeys(ODD_MEMBERS, line.now_ms() + 10_000))

    listed = found(line, 1)

    assert [job_id for job_id in listed if job_id in {*ids, *dead}] == [*ids, *dead]
    assert len(listed) == 4 + 2 * len(ODD_MEMBERS)
    for state in ("scheduled", "dead"):
        line.raw.zrem(line.key(state), *ODD_MEMBERS)


@pytest.mark.parametrize("cursor", ["", "x", "0:9", "-1:0", "1:3", "0:1:2", "0:1:nan:00", "0:1:5:xyz", "0:1:5:00:00"])
def test_an_invalid_cursor_is_refused(line: LiveQueue, cursor: str) -> None:
    line.add()
    with pytest.raises(BadInput, match="cursor"):
        line.run(find_jobs(JobQuery(), cursor=cursor))


def test_an_unknown_queue_is_told_and_no_queue_at_all_is_empty(line: LiveQueue) -> None:
    with pytest.raises(QueueNotFound):
        line.run(find_jobs(JobQuery().narrow(queue="nowhere")))
    assert line.run(find_jobs(JobQuery())) == JobPage((), 0, 0, 0, None, 0)


def test_many_queues_cost_a_page_no_more_than_a_few_looks_each(line: LiveQueue) -> None:
    line.run(enqueue_jobs([new_job("work", queue=f"q{number}") for number in range(60) for _ in range(5)]))

    first = line.run(find_jobs(JobQuery().narrow(state=(JobState.READY,)), limit=20))

    assert (len(first.items), first.total) == (20, 300)
    assert first.searched <= 200
    assert len(found(line, 50)) == 300
    line.raw.flushdb()


def spread(line: LiveQueue, queues: int, each: int) -> list[str]:
    """Jobs of many queues that are due one after another, those of a queue at random places; in their order."""
    names = [f"q{number:02}" for number in range(queues)]
    new = [new_job("work", queue=name, delay_ms=600_000) for name in names for _ in range(each)]
    line.run(enqueue_jobs(new))
    random.Random(7).shuffle(new)
    for place, job in enumerate(new):
        line.raw.zadd(f"lf:{{{job.queue}}}:scheduled", {job.id: line.now_ms() + 60_000 + place}, xx=True)
    return [job.id for job in new]


@pytest.mark.parametrize("limit", [1, 2, 7, 11, 12, 13, 100])
def test_pages_of_far_more_queues_than_a_page_has_rows_hold_each_job_once_and_in_order(
    line: LiveQueue, limit: int
) -> None:
    ids = spread(line, queues=24, each=4)

    assert found(line, limit) == ids
    line.raw.flushdb()


@pytest.mark.parametrize("leaving", [1, 3, 20])
def test_jobs_that_leave_while_a_page_is_read_take_no_others_along(line: LiveQueue, leaving: int) -> None:
    ids = spread(line, queues=24, each=4)
    met = 0

    def disturbed() -> Plan[JobPage]:
        nonlocal met
        plan = find_jobs(JobQuery(), limit=5)
        step = next(plan)
        while True:
            answer = yield step
            if isinstance(step, Batch) and step.calls[0].script.name == "read_set_sizes":
                met += 1
                for job_id in ids[:leaving]:
                    yield from delete_job(job_id)
            try:
                step = plan.send(answer)
            except StopIteration as end:
                return cast(JobPage, end.value)

    first = line.run(disturbed())

    assert met == 1
    assert [job.id for job in first.items] == ids[leaving : leaving + 5]
    rest = [job.id for page in _from(line, first.next) for job in page.items]
    assert rest == ids[leaving + 5 :]
    line.raw.flushdb()


def _from(line: LiveQueue, cursor: str | None) -> Iterator[JobPage]:
    while cursor is not None:
        page = line.run(find_jobs(JobQuery(), cursor=cursor, limit=5))
        yield page
        cursor = page.next


def test_a_job_that_stops_matching_before_its_record_is_read_is_left_out(line: LiveQueue) -> None:
    first, second = line.add_many(2)
    plan = find_jobs(parse_query("state:waiting"))
    step = next(plan)

    def interrupted() -> Plan[None]:
        nonlocal step
        while not (isinstance(step, Batch) and step.calls[0].script.name == "read_matches"):
            step = plan.send((yield step))
        yield from cancel_job(first, action_id="a")
        reply = yield step
        with pytest.raises(StopIteration) as end:
            plan.send(reply)
        assert [job.id for job in end.value.value.items] == [second]

    line.run(interrupted())
