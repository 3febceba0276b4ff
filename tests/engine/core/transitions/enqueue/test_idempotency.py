"""enqueue with an idempotency key: the first id for 24 h, whatever becomes of the job."""

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from hashlib import sha256
from typing import Any

import msgspec
import pytest
from pydantic import BaseModel

from leaseforge.core.transitions.actions.jobs import delete_job
from leaseforge.core.transitions.enqueue.calls import enqueue_job, enqueue_jobs
from leaseforge.model.errors import IdempotencyConflict
from leaseforge.model.states import ResultCode
from leaseforge.model.validation import new_job
from tests.support.live_queue import LiveQueue

FIELDS: dict[str, Any] = {"type": "pay", "payload": b"1", "queue": "line", "idempotency_key": "order-7"}


def test_the_same_key_and_body_answer_the_first_id(live_queue: LiveQueue) -> None:
    first = live_queue.run(enqueue_job(new_job(**FIELDS)))

    with live_queue.unchanged():
        again = live_queue.run(enqueue_job(new_job(**FIELDS)))

    assert (first.answer, again.answer) == (ResultCode.CREATED, ResultCode.DUPLICATE)
    assert again.id == first.id


class Team(BaseModel):
    members: set[int]


@dataclass
class League:
    teams: list[Team]


# 0 and 8 collide in a small set, so their order is that of their insertion.
@pytest.mark.parametrize("in_one_call", [False, True])
@pytest.mark.parametrize(
    ("one", "other", "answer"),
    [
        ({"a": 1, "b": 2}, {"b": 2, "a": 1}, "duplicate"),
        ({"b": 2, "a": 1}, {"a": 1, "b": 2}, "duplicate"),
        ({"c": 3, "b": 2, 1: 1}, {"b": 2, 1: 1, "c": 3}, "duplicate"),
        (msgspec.Raw(b'{"b": 2.5, "a": 1}'), {"a": 1, "b": 2.5}, "duplicate"),
        ({8, 0}, frozenset([0, 8]), "duplicate"),
        ({"a": {frozenset([8, 0]), "b"}}, {"a": {frozenset([0, 8]), "b"}}, "duplicate"),
        (League([Team(members=[8, 0])]), League([Team(members=[0, 8])]), "duplicate"),
        ([8, 0], [0, 8], "refused"),
        ({"b": 2, "a": 1}, {"b": 1, "a": 2}, "refused"),
        (b'{"b":2,"a":1}', b'{"a":1,"b":2}', "refused"),
        (msgspec.Raw(b"0.1"), msgspec.Raw(b"0.100000000000000000001"), "refused"),
    ],
)
def test_payloads_are_compared_by_value(
    live_queue: LiveQueue, one: Any, other: Any, answer: str, in_one_call: bool
) -> None:
    jobs = [new_job(**FIELDS | {"payload": payload}) for payload in (one, other)]
    if not in_one_call:
        live_queue.run(enqueue_job(jobs.pop(0)))

    assert live_queue.run(enqueue_jobs(jobs))[-1].answer == answer


def stored_form(*last_parts: object, options: str = "") -> str:
    """The hash of FIELDS as releases store it. Layout 1 has no option `key` before the payload."""
    parts = ("pay", "application/json", "line", 0, 0, None, options, (), None, *last_parts)
    return sha256(msgspec.msgpack.encode(parts)).hexdigest()


STORED_KEY = "idem:" + sha256(b"\0order-7").hexdigest()
UNSORTED, UNSORTED_JSON = {"b": {8, 0}, "a": 1}, b'{"b":[8,0],"a":1}'


@pytest.mark.parametrize("stored", [stored_form(UNSORTED_JSON), stored_form(None, UNSORTED_JSON)], ids=["1", "5 and 6"])
def test_a_key_that_a_release_stored_matches(live_queue: LiveQueue, stored: str) -> None:
    first = live_queue.add()
    live_queue.raw.set(live_queue.key(STORED_KEY), f"{stored} {first}", px=60_000)

    again, with_key = (new_job(**FIELDS | {"payload": UNSORTED}, key=key) for key in (None, "acme"))

    assert [(one.answer, one.id) for one in live_queue.run(enqueue_jobs([again, with_key]))] == [
        ("duplicate", first),
        ("refused", first),
    ]


def test_every_process_of_the_layout_can_read_a_new_key(live_queue: LiveQueue) -> None:
    first = live_queue.run(enqueue_job(new_job(**FIELDS | {"payload": UNSORTED})))

    assert live_queue.raw.get(live_queue.key(STORED_KEY)).decode() == f"{stored_form(None, UNSORTED_JSON)} {first.id}"


def test_an_instant_is_the_same_body_when_repeated(live_queue: LiveQueue) -> None:
    at = datetime.now(UTC) + timedelta(days=1)

    first, again = (live_queue.run(enqueue_job(new_job(**FIELDS, at=at))) for _ in range(2))

    assert again.id == first.id


@pytest.mark.parametrize(
    "other",
    [
        {"type": "refund"},
        {"payload": b"2"},
        {"priority": 1},
        {"delay_ms": 1},
        {"tags": ("x",)},
        {"max_attempts": 9},
        {"content_type": "text/plain"},
        {"at": datetime(2001, 1, 1, tzinfo=UTC)},
    ],
    ids=lambda other: next(iter(other)),
)
def test_the_same_key_with_another_body_is_refused(live_queue: LiveQueue, other: dict[str, Any]) -> None:
    first = live_queue.run(enqueue_job(new_job(**FIELDS)))

    with live_queue.unchanged(), pytest.raises(IdempotencyConflict, match="order-7") as conflict:
        live_queue.run(enqueue_job(new_job(**FIELDS | other)))

    assert conflict.value.job_id == first.id


@pytest.mark.parametrize("scope", [{"queue": "elsewhere"}, {"created_by": "another service"}])
def test_keys_of_other_queues_and_other_callers_are_other_keys(live_queue: LiveQueue, scope: dict[str, Any]) -> None:
    first = live_queue.run(enqueue_job(new_job(**FIELDS)))

    other = live_queue.run(enqueue_job(new_job(**FIELDS | scope)))

    assert other.answer is ResultCode.CREATED
    assert other.id != first.id


def test_a_key_used_twice_in_one_call_stores_one_job(live_queue: LiveQueue) -> None:
    jobs = [new_job(**FIELDS), new_job(**FIELDS), new_job(**FIELDS | {"payload": b"2"})]

    stored = live_queue.run(enqueue_jobs(jobs))

    assert [one.answer for one in stored] == [ResultCode.CREATED, ResultCode.DUPLICATE, ResultCode.REFUSED]
    assert {one.id for one in stored} == {jobs[0].id}


def test_a_key_outlives_its_job(live_queue: LiveQueue) -> None:
    first = live_queue.run(enqueue_job(new_job(**FIELDS)))
    live_queue.run(delete_job(first.id))

    again = live_queue.run(enqueue_job(new_job(**FIELDS)))

    assert (again.answer, again.id) == (ResultCode.DUPLICATE, first.id)
    assert live_queue.ready() == []


def test_a_key_lasts_a_day(live_queue: LiveQueue) -> None:
    live_queue.run(enqueue_job(new_job(**FIELDS)))

    [key] = live_queue.raw.keys("lf:{line}:idem:*")

    assert 86_340_000 < live_queue.raw.pttl(key) <= 86_400_000


def test_the_key_itself_is_not_stored_in_clear(live_queue: LiveQueue) -> None:
    live_queue.run(enqueue_job(new_job(**FIELDS)))

    assert len(live_queue.raw.keys("lf:{line}:idem:*")) == 1
    assert not any(b"order-7" in key for key in live_queue.raw.keys("*"))
