"""Follow-ups: jobs that exist only if the job that asked for them completes."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from hashlib import sha256

import pytest

from leaseforge.errors import ScriptFault, StoreFull
from leaseforge.jobs import JobState, NewJob, ResultCode
from leaseforge.limits import MAX_FOLLOW_UPS
from leaseforge.queries.jobs import get_job_log
from leaseforge.queries.queues import list_queue_names
from leaseforge.transitions.claim import Claim
from leaseforge.transitions.enqueue import enqueue_job
from leaseforge.transitions.follow_ups import FORWARDED_KEY_MS, forward_follow_ups
from leaseforge.transitions.worker import Outcome, Settlement
from leaseforge.validation import new_job
from tests.support.live_queue import LiveQueue

IDEMPOTENCY_KEY = "idem:" + sha256(b"\0key").hexdigest()
"""Where the idempotency key `key` of a job without a creator is kept."""


def child(queue: str, **fields: object) -> NewJob:
    return new_job("next", {"of": queue}, queue=queue, **fields)  # type: ignore[arg-type]  # checked by new_job


def parent(line: LiveQueue) -> Claim:
    line.add("parent", priority=9)
    return line.claim_one()


def test_follow_ups_of_the_same_queue_are_ready_with_the_completion(line: LiveQueue) -> None:
    job, now, later = parent(line), child("line", priority=3), child("line", delay_ms=60_000)

    line.settle(job, Outcome.COMPLETE, follow_ups=(now, later))

    assert line.take_wake_token()
    claimed = line.claim_one()
    assert (claimed.id, claimed.payload, claimed.priority) == (now.id, now.payload, 3)
    assert line.state(later.id) is JobState.SCHEDULED
    assert line.count("enqueued") == 3


@pytest.mark.parametrize("outcome", [Outcome.FAIL, Outcome.RELEASE, Outcome.CANCELLED])
def test_another_end_drops_them(line: LiveQueue, outcome: Outcome) -> None:
    job = parent(line)

    line.settle(job, outcome, follow_ups=(child("line"), child("mail")), delay_ms=60_000)

    assert line.count("enqueued") == 1
    assert not line.raw.exists(line.key("outbox"))


def test_a_stale_completion_drops_them(line: LiveQueue) -> None:
    job = parent(line)
    line.expire(job.id)
    line.sweep()

    with line.unchanged(fenced=1):
        line.settle(job, Outcome.COMPLETE, follow_ups=(child("line"), child("mail")))


def test_those_of_another_queue_wait_in_the_outbox_until_they_are_forwarded(line: LiveQueue) -> None:
    job, mail = parent(line), child("mail", delay_ms=60_000, priority=-4, tags=("a",))
    line.settle(job, Outcome.COMPLETE, follow_ups=(mail, child("print")))
    assert line.raw.hlen(line.key("outbox")) == 2

    forwarded = line.run(forward_follow_ups(line.name))

    assert (forwarded.moved, forwarded.refused, forwarded.left) == (2, 0, 0)
    assert not line.raw.exists(line.key("outbox"))
    stored = line.job(mail.id)
    assert (stored.queue, stored.state, stored.priority, stored.tags) == ("mail", JobState.SCHEDULED, -4, ("a",))
    assert set(line.run(list_queue_names())) == {"line", "mail", "print"}
    assert line.count("forwarded") == 2


def forward_all(line: LiveQueue) -> None:
    for _ in range(50):
        if not line.run(forward_follow_ups(line.name, limit=7)).left:
            return
    raise AssertionError("the outbox does not empty")


def ready_in(line: LiveQueue, queue: str) -> list[str]:
    return [entry[16:].decode() for entry in line.raw.zrange(f"lf:{{{queue}}}:ready", 0, -1)]


def test_those_of_other_queues_keep_their_order(line: LiveQueue) -> None:
    jobs = [child(queue) for queue in ("mail", "print") * 40]
    for family in (jobs[:50], jobs[50:]):
        line.settle(parent(line), Outcome.COMPLETE, follow_ups=tuple(family))

    forward_all(line)

    for queue in ("mail", "print"):
        assert ready_in(line, queue) == [job.id for job in jobs if job.queue == queue]
    assert line.raw.keys(line.key("outbox*")) == []


def test_outbox_is_shared_with_workers_that_keep_no_order(line: LiveQueue) -> None:
    forwarded, unordered, *others = jobs = [child("mail") for _ in range(12)]
    line.settle(parent(line), Outcome.COMPLETE, follow_ups=tuple(jobs))
    line.raw.hdel(line.key("outbox"), forwarded.id)
    line.raw.zrem(line.key("outbox:mail"), unordered.id)

    forward_all(line)

    assert sorted(ready_in(line, "mail")) == sorted(job.id for job in (unordered, *others))
    assert line.raw.keys(line.key("outbox*")) == []


def test_only_a_key_that_the_task_chose_lasts_a_day_after_forwarding(line: LiveQueue) -> None:
    line.settle(parent(line), Outcome.COMPLETE, follow_ups=(child("mail"), child("mail", idempotency_key="key")))

    forward_all(line)

    lasts_long = {key.decode(): line.raw.pttl(key) > FORWARDED_KEY_MS for key in line.raw.keys("lf:{mail}:idem:*")}
    assert lasts_long.pop(f"lf:{{mail}}:{IDEMPOTENCY_KEY}")
    assert list(lasts_long.values()) == [False]


def test_a_round_repeated_forwards_nothing_twice(line: LiveQueue) -> None:
    mail = child("mail")
    line.settle(parent(line), Outcome.COMPLETE, follow_ups=(mail,))
    first = line.run(forward_follow_ups(line.name))

    again = line.run(forward_follow_ups(line.name))

    assert (first.moved, again.moved, again.left) == (1, 0, 0)


def test_a_queue_that_takes_no_jobs_now_does_not_hold_up_another(line: LiveQueue) -> None:
    """The plan is told by hand that one queue is full, and goes on with the other."""
    line.settle(parent(line), Outcome.COMPLETE, follow_ups=(child("full"), child("mail")))
    plan = forward_follow_ups(line.name)
    step = next(plan)
    try:
        while True:
            is_full = getattr(step, "script", None) and step.script.name == "enqueue" and "{full}" in step.keys[0][1]  # type: ignore[union-attr]  # a call
            step = plan.throw(StoreFull("no memory left")) if is_full else plan.send(line.run(step))  # type: ignore[arg-type]  # a call
    except StopIteration as end:
        forwarded = end.value

    assert (forwarded.moved, forwarded.refused, forwarded.left) == (1, 0, 1)
    assert line.run(forward_follow_ups(line.name)).moved == 1


def test_a_queue_that_can_never_be_is_refused_and_noted_with_the_parent(line: LiveQueue) -> None:
    job = parent(line)
    line.settle(job, Outcome.COMPLETE, follow_ups=(replace(child("mail"), queue="no such name"),))

    forwarded = line.run(forward_follow_ups(line.name))

    assert (forwarded.moved, forwarded.refused, forwarded.left) == (0, 1, 0)
    assert line.count("follow_ups_refused") == 1
    [note] = line.run(get_job_log(line.name, job.id))
    assert "refused" in note.text


def test_an_exchange_carries_a_bounded_number(line: LiveQueue) -> None:
    job = parent(line)
    many = tuple(child("line") for _ in range(MAX_FOLLOW_UPS + 1))

    with pytest.raises(ValueError, match="follow-ups"):
        line.exchange(0, [Settlement(job.id, job.token, Outcome.COMPLETE, follow_ups=many)])
    assert line.settle(job, Outcome.COMPLETE, follow_ups=many[:-1]) is ResultCode.OK
    assert line.count("enqueued") == 1 + MAX_FOLLOW_UPS


def test_a_follow_up_that_is_there_already_is_stored_once(line: LiveQueue) -> None:
    job, known = parent(line), child("line")
    line.run(enqueue_job(known))

    line.settle(job, Outcome.COMPLETE, follow_ups=(known,))

    assert line.count("enqueued") == 2


@pytest.mark.parametrize("name", [IDEMPOTENCY_KEY, "unique:key", "meta", "outbox"])
def test_a_completion_whose_follow_ups_cannot_be_stored_changes_nothing_and_can_be_repeated(
    line: LiveQueue, name: str
) -> None:
    """Otherwise the repeated completion is answered `already_done`, and the follow-ups are lost."""
    job = parent(line)
    follow_ups = (child("line", idempotency_key="key", unique_key="key"), child("mail"))

    with line.planted(name, b"foreign") if name in ("meta", "outbox") else foreign_hash(line, name):
        before = line.raw.hgetall(line.record_key(job.id))
        with pytest.raises(ScriptFault):
            line.settle(job, Outcome.COMPLETE, follow_ups=follow_ups)
        assert line.raw.hgetall(line.record_key(job.id)) == before

    assert line.settle(job, Outcome.COMPLETE, follow_ups=follow_ups) is ResultCode.OK
    assert line.state(follow_ups[0].id) is JobState.READY
    assert line.raw.hlen(line.key("outbox")) == 1


@contextmanager
def foreign_hash(line: LiveQueue, name: str) -> Iterator[None]:
    """Another program's hash stands in the place of one of the queue's strings meanwhile."""
    line.raw.hset(line.key(name), "foreign", "1")
    yield
    line.raw.delete(line.key(name))


def test_a_job_may_be_followed_by_one_with_its_own_unique_key(line: LiveQueue) -> None:
    line.add("parent", unique_key="key")
    successor = child("line", unique_key="key")

    line.settle(line.claim_one(), Outcome.COMPLETE, follow_ups=(successor,))

    assert line.state(successor.id) is JobState.READY
