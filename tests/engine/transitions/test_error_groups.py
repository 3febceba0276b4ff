"""Dead jobs by kind of error: joined with every way into dead, left with every way out."""

from collections.abc import Callable

import pytest

from leaseforge.errors import BadInput, ErrorGroupNotFound
from leaseforge.jobs import ErrorGroup, JobState
from leaseforge.limits import MAX_GROUPS
from leaseforge.queries.error_groups import list_error_groups
from leaseforge.search.find import find_jobs
from leaseforge.search.query import JobQuery
from leaseforge.transitions.mark_error_known import mark_error_known
from leaseforge.transitions.operator import delete_job, requeue_job, retry_job
from leaseforge.transitions.worker import Outcome
from tests.support.audit import audit_all
from tests.support.live_queue import LiveQueue

HOUR_MS = 3_600_000


def fail(line: LiveQueue, message: str, *, job_type: str = "work") -> str:
    job_id = line.add(job_type)
    claimed = line.claim_one()
    line.settle(claimed, Outcome.FAIL, error_kind="Broken", error_message=message, max_attempts=1, job_type=job_type)
    return job_id


def test_failures_that_are_alike_stand_together(line: LiveQueue) -> None:
    ids = {fail(line, f"user {number} not found") for number in range(3)}
    fail(line, "disk full")
    fail(line, "disk full", job_type="other")

    largest, *rest = line.run(list_error_groups(line.name)).items

    assert (largest.type, largest.kind, largest.message, largest.size) == ("work", "Broken", "user 2 not found", 3)
    assert sorted((group.type, group.size) for group in rest) == [("other", 1), ("work", 1)]
    page = line.run(find_jobs(JobQuery().narrow(queue=line.name, group=largest.key)))
    assert ({job.id for job in page.items}, page.total) == (ids, 3)
    audit_all(line.raw, line.name)


def test_deaths_by_the_engine_s_own_hand_have_a_group_by_their_reason(line: LiveQueue) -> None:
    poisoned, broken = line.add(), line.add()
    line.claim_one()
    line.expire(poisoned)
    line.sweep(max_recoveries=0)
    line.remove_payload(broken)
    line.claim(1)

    kinds = {group.kind for group in line.run(list_error_groups(line.name)).items}

    assert kinds == {"poison", "payload_missing"}


def retry(line: LiveQueue, job_id: str) -> None:
    line.run(retry_job(job_id, action_id="op"))


def requeue(line: LiveQueue, job_id: str) -> None:
    line.run(requeue_job(job_id, action_id="op"))


def delete(line: LiveQueue, job_id: str) -> None:
    line.run(delete_job(job_id))


def trim(line: LiveQueue, job_id: str) -> None:
    line.age("dead", [job_id], 100 * 86_400_000)
    assert line.sweep().trimmed == 1


@pytest.mark.parametrize("way_out", [retry, requeue, delete, trim])
def test_every_way_out_of_dead_leaves_the_group(line: LiveQueue, way_out: Callable[[LiveQueue, str], None]) -> None:
    first, second = fail(line, "x"), fail(line, "x")

    way_out(line, first)
    [left] = line.run(list_error_groups(line.name)).items
    way_out_of_last = line.key(f"index:error:{left.key}")
    line.run(delete_job(second))

    assert left.size == 1
    assert line.run(list_error_groups(line.name)).items == ()
    assert not line.raw.exists(way_out_of_last)
    audit_all(line.raw, line.name)


def test_beyond_a_bounded_number_of_groups_the_rest_stands_together(line: LiveQueue) -> None:
    now = line.now_ms()
    line.raw.hset(line.key("errors"), mapping={f"g{number}": now for number in range(MAX_GROUPS)})

    job_id = fail(line, "one kind too many")

    assert line.job(job_id).group == "other"
    assert line.raw.hlen(line.key("errors")) == MAX_GROUPS + 1
    line.raw.hdel(line.key("errors"), *(f"g{number}" for number in range(MAX_GROUPS)))


def test_groups_come_in_pages_the_largest_first_over_all_queues(line: LiveQueue) -> None:
    with LiveQueue(line.url, "other") as other:
        for size, (queue, letter) in enumerate([(line, "a"), (other, "b"), (line, "c"), (other, "d"), (line, "e")], 1):
            for _ in range(size):
                fail(queue, letter)

        pages = [line.run(list_error_groups(offset=offset, limit=2)) for offset in (0, 2, 4, 6)]

        seen = [(group.queue, group.message, group.size) for page in pages for group in page.items]
        assert seen == [("line", "e", 5), ("other", "d", 4), ("line", "c", 3), ("other", "b", 2), ("line", "a", 1)]
        assert {page.total for page in pages} == {5}
        assert len(line.run(list_error_groups("other")).items) == 2
        with pytest.raises(BadInput):
            line.run(list_error_groups(limit=101))


def only_group(line: LiveQueue) -> ErrorGroup:
    [group] = line.run(list_error_groups(line.name, seen_within=3600)).items
    return group


def test_an_error_shows_with_its_releases_before_a_job_is_dead(line: LiveQueue) -> None:
    for number in (0, 0, *range(12)):
        line.add()
        line.settle(
            line.claim_one(), Outcome.FAIL, error_message="password=hunter22", delay_ms=HOUR_MS, release=f"v{number}"
        )

    group = only_group(line)

    assert (group.size, group.total, sum(group.hourly[-2:])) == (0, 14, 14)
    assert group.releases == ("v0", *(f"v{number}" for number in range(3, 12)))
    assert "hunter22" not in group.message
    assert line.run(list_error_groups(line.name)).items == ()


def test_first_seen_survives_a_retry_and_old_hours_are_dropped(line: LiveQueue) -> None:
    job_id = fail(line, "x")
    key, now = line.key(f"error:{only_group(line).key}"), line.now_ms()
    old, recent = (f"hour:{now // HOUR_MS - ago}" for ago in (48, 40))
    line.raw.delete(key)
    line.raw.hset(key, mapping={"first": now - 8 * 24 * HOUR_MS, old: 7, recent: 5})
    first_at = only_group(line).first_at

    retry(line, job_id)
    fail(line, "x")

    group = only_group(line)
    assert (group.first_at, group.is_new, sum(group.hourly)) == (first_at, False, 6)
    assert not line.raw.hexists(key, old)


def test_a_group_stays_known_until_the_mark_is_removed(line: LiveQueue) -> None:
    fail(line, "x")

    for known in (True, False):
        line.run(mark_error_known(line.name, only_group(line).key, known=known))
        fail(line, "x")
        assert only_group(line).is_new is not known
    with line.unchanged(), pytest.raises(ErrorGroupNotFound):
        line.run(mark_error_known(line.name, "missing"))


def test_one_origin_has_20_groups_and_only_old_empty_ones_are_replaced(line: LiveQueue) -> None:
    ids = [fail(line, letter) for letter in "abcdefghijklmnopqrst"]
    old_with_job, old_empty = (line.job(job_id).group for job_id in ids[:2])
    line.raw.hset(line.key("errors"), mapping={old_with_job: 1, old_empty: 2})
    delete(line, ids[1])
    delete(line, ids[2])

    for letter in "uvw":
        fail(line, letter)
    fail(line, "z", job_type="other")

    groups = line.run(list_error_groups(line.name, seen_within=3600)).items
    assert {group.message for group in groups if not group.is_mixed} == set("acdefghijklmnopqrstuz")
    assert [group.size for group in groups if group.is_mixed] == [2]
    assert not line.raw.exists(line.key(f"error:{old_empty}"))


@pytest.mark.parametrize("name", ["errors", "error:{}"])
def test_a_damaged_group_does_not_stop_a_failure(line: LiveQueue, name: str) -> None:
    group = line.job(fail(line, "x")).group

    with line.planted(name.format(group), b"foreign"):
        assert line.state(fail(line, "x")) is JobState.DEAD
