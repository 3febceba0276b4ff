"""Dead jobs by kind of error: joined with every way into dead, left with every way out."""

from collections.abc import Callable

import pytest

from leaseforge.core.queries.error_groups import list_error_groups
from leaseforge.core.transitions.actions.jobs import delete_job, requeue_job, retry_job
from leaseforge.core.transitions.actions.mark_error_known import mark_error_known
from leaseforge.core.transitions.actions.queues import configure_queue
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.search.find import find_jobs
from leaseforge.model.error_group import ErrorGroup
from leaseforge.model.errors import BadInput, ErrorGroupNotFound
from leaseforge.model.limits import MAX_GROUPS
from leaseforge.model.query import JobQuery
from leaseforge.model.states import JobState
from tests.support.audit import audit_all
from tests.support.live_queue import LiveQueue

HOUR_MS = 3_600_000


def fail(live_queue: LiveQueue, message: str, *, job_type: str = "work") -> str:
    job_id = live_queue.add(job_type)
    claimed = live_queue.claim_one()
    live_queue.settle(
        claimed, Outcome.FAIL, error_kind="Broken", error_message=message, max_attempts=1, job_type=job_type
    )
    return job_id


def test_failures_that_are_alike_stand_together(live_queue: LiveQueue) -> None:
    ids = {fail(live_queue, f"user {number} not found") for number in range(3)}
    fail(live_queue, "disk full")
    fail(live_queue, "disk full", job_type="other")

    largest, *rest = live_queue.run(list_error_groups(live_queue.name)).items

    assert (largest.type, largest.kind, largest.message, largest.size) == ("work", "Broken", "user 2 not found", 3)
    assert sorted((group.type, group.size) for group in rest) == [("other", 1), ("work", 1)]
    page = live_queue.run(find_jobs(JobQuery().narrow(queue=live_queue.name, group=largest.key)))
    assert ({job.id for job in page.items}, page.total) == (ids, 3)
    audit_all(live_queue.raw, live_queue.name)


def test_deaths_by_the_engine_s_own_hand_have_a_group_by_their_reason(live_queue: LiveQueue) -> None:
    poisoned, broken = live_queue.add(), live_queue.add()
    live_queue.claim_one()
    live_queue.expire(poisoned)
    live_queue.sweep(max_recoveries=0)
    live_queue.remove_payload(broken)
    live_queue.claim(1)

    kinds = {group.kind for group in live_queue.run(list_error_groups(live_queue.name)).items}

    assert kinds == {"poison", "payload_missing"}


def retry(live_queue: LiveQueue, job_id: str) -> None:
    live_queue.run(retry_job(job_id, action_id="op"))


def requeue(live_queue: LiveQueue, job_id: str) -> None:
    live_queue.run(requeue_job(job_id, action_id="op"))


def delete(live_queue: LiveQueue, job_id: str) -> None:
    live_queue.run(delete_job(job_id))


def trim(live_queue: LiveQueue, job_id: str) -> None:
    live_queue.run(configure_queue(live_queue.name, {"dead_keep_ms": 60_000}))
    live_queue.age("dead", [job_id], 100 * 86_400_000)
    assert live_queue.sweep().trimmed == 1


@pytest.mark.parametrize("way_out", [retry, requeue, delete, trim])
def test_every_way_out_of_dead_leaves_the_group(
    live_queue: LiveQueue, way_out: Callable[[LiveQueue, str], None]
) -> None:
    first, second = fail(live_queue, "x"), fail(live_queue, "x")

    way_out(live_queue, first)
    [left] = live_queue.run(list_error_groups(live_queue.name)).items
    way_out_of_last = live_queue.key(f"index:error:{left.key}")
    live_queue.run(delete_job(second))

    assert left.size == 1
    assert live_queue.run(list_error_groups(live_queue.name)).items == ()
    assert not live_queue.raw.exists(way_out_of_last)
    audit_all(live_queue.raw, live_queue.name)


def test_beyond_a_bounded_number_of_groups_the_rest_stands_together(live_queue: LiveQueue) -> None:
    now = live_queue.now_ms()
    live_queue.raw.hset(live_queue.key("errors"), mapping={f"g{number}": now for number in range(MAX_GROUPS)})

    job_id = fail(live_queue, "one kind too many")

    assert live_queue.job(job_id).group == "other"
    assert live_queue.raw.hlen(live_queue.key("errors")) == MAX_GROUPS + 1
    live_queue.raw.hdel(live_queue.key("errors"), *(f"g{number}" for number in range(MAX_GROUPS)))


def test_groups_come_in_pages_the_largest_first_over_all_queues(live_queue: LiveQueue) -> None:
    with LiveQueue(live_queue.url, "other") as other:
        for size, (queue, letter) in enumerate(
            [(live_queue, "a"), (other, "b"), (live_queue, "c"), (other, "d"), (live_queue, "e")], 1
        ):
            for _ in range(size):
                fail(queue, letter)

        pages = [live_queue.run(list_error_groups(offset=offset, limit=2)) for offset in (0, 2, 4, 6)]

        seen = [(group.queue, group.message, group.size) for page in pages for group in page.items]
        assert seen == [("line", "e", 5), ("other", "d", 4), ("line", "c", 3), ("other", "b", 2), ("line", "a", 1)]
        assert {page.total for page in pages} == {5}
        assert len(live_queue.run(list_error_groups("other")).items) == 2
        with pytest.raises(BadInput):
            live_queue.run(list_error_groups(limit=101))


def only_group(live_queue: LiveQueue) -> ErrorGroup:
    [group] = live_queue.run(list_error_groups(live_queue.name, seen_within=3600)).items
    return group


def test_an_error_shows_with_its_releases_before_a_job_is_dead(live_queue: LiveQueue) -> None:
    for number in (0, 0, *range(12)):
        live_queue.add()
        live_queue.settle(
            live_queue.claim_one(),
            Outcome.FAIL,
            error_message="password=hunter22",
            delay_ms=HOUR_MS,
            release=f"v{number}",
        )

    group = only_group(live_queue)

    assert (group.size, group.total, sum(group.hourly[-2:])) == (0, 14, 14)
    assert group.releases == ("v0", *(f"v{number}" for number in range(3, 12)))
    assert "hunter22" not in group.message
    assert live_queue.run(list_error_groups(live_queue.name)).items == ()


def test_first_seen_survives_a_retry_and_old_hours_are_dropped(live_queue: LiveQueue) -> None:
    job_id = fail(live_queue, "x")
    key, now = live_queue.key(f"error:{only_group(live_queue).key}"), live_queue.now_ms()
    old, recent = (f"hour:{now // HOUR_MS - ago}" for ago in (48, 40))
    live_queue.raw.delete(key)
    live_queue.raw.hset(key, mapping={"first": now - 8 * 24 * HOUR_MS, old: 7, recent: 5})
    first_at = only_group(live_queue).first_at

    retry(live_queue, job_id)
    fail(live_queue, "x")

    group = only_group(live_queue)
    assert (group.first_at, group.is_new, sum(group.hourly)) == (first_at, False, 6)
    assert not live_queue.raw.hexists(key, old)


def test_a_group_stays_known_until_the_mark_is_removed(live_queue: LiveQueue) -> None:
    fail(live_queue, "x")

    for known in (True, False):
        live_queue.run(mark_error_known(live_queue.name, only_group(live_queue).key, known=known))
        fail(live_queue, "x")
        assert only_group(live_queue).is_new is not known
    with live_queue.unchanged(), pytest.raises(ErrorGroupNotFound):
        live_queue.run(mark_error_known(live_queue.name, "missing"))


def test_one_origin_has_20_groups_and_only_old_empty_ones_are_replaced(live_queue: LiveQueue) -> None:
    ids = [fail(live_queue, letter) for letter in "abcdefghijklmnopqrst"]
    old_with_job, old_empty = (live_queue.job(job_id).group for job_id in ids[:2])
    live_queue.raw.hset(live_queue.key("errors"), mapping={old_with_job: 1, old_empty: 2})
    delete(live_queue, ids[1])
    delete(live_queue, ids[2])

    for letter in "uvw":
        fail(live_queue, letter)
    fail(live_queue, "z", job_type="other")

    groups = live_queue.run(list_error_groups(live_queue.name, seen_within=3600)).items
    assert {group.message for group in groups if not group.is_mixed} == set("acdefghijklmnopqrstuz")
    assert [group.size for group in groups if group.is_mixed] == [2]
    assert not live_queue.raw.exists(live_queue.key(f"error:{old_empty}"))


@pytest.mark.parametrize("name", ["errors", "error:{}"])
def test_a_damaged_group_does_not_stop_a_failure(live_queue: LiveQueue, name: str) -> None:
    group = live_queue.job(fail(live_queue, "x")).group

    with live_queue.planted(name.format(group), b"foreign"):
        assert live_queue.state(fail(live_queue, "x")) is JobState.DEAD
