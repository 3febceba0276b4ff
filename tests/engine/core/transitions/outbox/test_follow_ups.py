"""Follow-ups: jobs that exist only if the job that asked for them completes."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from hashlib import sha256

import pytest

from leaseforge.core.queries.jobs import get_job_log
from leaseforge.core.queries.queues import get_queue, list_queue_names
from leaseforge.core.transitions.actions.jobs import retry_call
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.core.transitions.outbox.follow_ups import FORWARDED_KEY_MS, ForwardResult, forward_follow_ups
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.model import limits
from leaseforge.model.claim import Claim
from leaseforge.model.errors import ScriptFault, StoreFull
from leaseforge.model.job_request import NewJob
from leaseforge.model.limits import MAX_FOLLOW_UPS
from leaseforge.model.states import JobState, ResultCode
from leaseforge.model.validation import new_job
from leaseforge.store.call import Call
from leaseforge.store.scripts import SCRIPTS
from tests.support.live_queue import LiveQueue

IDEMPOTENCY_KEY = "idem:" + sha256(b"\0key").hexdigest()
"""Where the idempotency key `key` of a job without a creator is kept."""


def child(queue: str, **fields: object) -> NewJob:
    return new_job("next", {"of": queue}, queue=queue, **fields)  # type: ignore[arg-type]  # checked by new_job


def parent(live_queue: LiveQueue) -> Claim:
    live_queue.add("parent", priority=9)
    return live_queue.claim_one()


def test_queue_reports_its_outbox_until_it_is_forwarded(live_queue: LiveQueue) -> None:
    first = child("other")
    live_queue.settle(parent(live_queue), Outcome.COMPLETE, follow_ups=(first, child("other")))
    live_queue.raw.zincrby(live_queue.key("outbox:other"), -3600 * 10**6, first.id)

    outbox = live_queue.run(get_queue(live_queue.name)).outbox

    assert (outbox.size, outbox.target, outbox.age_s >= 3600) == (2, "other", True)
    live_queue.run(forward_follow_ups(live_queue.name))
    assert live_queue.run(get_queue(live_queue.name)).outbox is None


def test_follow_ups_of_the_same_queue_are_ready_with_the_completion(live_queue: LiveQueue) -> None:
    job, now, later = parent(live_queue), child("line", priority=3), child("line", delay_ms=60_000)

    live_queue.settle(job, Outcome.COMPLETE, follow_ups=(now, later))

    assert live_queue.take_wake_token()
    claimed = live_queue.claim_one()
    assert (claimed.id, claimed.payload, claimed.priority) == (now.id, now.payload, 3)
    assert live_queue.state(later.id) is JobState.SCHEDULED
    assert live_queue.count("enqueued") == 3


@pytest.mark.parametrize("outcome", [Outcome.FAIL, Outcome.RELEASE, Outcome.CANCELLED])
def test_another_end_drops_them(live_queue: LiveQueue, outcome: Outcome) -> None:
    job = parent(live_queue)

    live_queue.settle(job, outcome, follow_ups=(child("line"), child("mail")), delay_ms=60_000)

    assert live_queue.count("enqueued") == 1
    assert not live_queue.raw.exists(live_queue.key("outbox"))


def test_a_stale_completion_drops_them(live_queue: LiveQueue) -> None:
    job = parent(live_queue)
    live_queue.expire(job.id)
    live_queue.sweep()

    with live_queue.unchanged(fenced=1):
        live_queue.settle(job, Outcome.COMPLETE, follow_ups=(child("line"), child("mail")))


def test_those_of_another_queue_wait_in_the_outbox_until_they_are_forwarded(live_queue: LiveQueue) -> None:
    job, mail = parent(live_queue), child("mail", delay_ms=60_000, priority=-4, tags=("a",))
    live_queue.settle(job, Outcome.COMPLETE, follow_ups=(mail, child("print")))
    assert live_queue.raw.hlen(live_queue.key("outbox")) == 2

    forwarded = live_queue.run(forward_follow_ups(live_queue.name))

    assert (forwarded.forwarded, forwarded.refused, forwarded.left) == (2, 0, 0)
    assert not live_queue.raw.exists(live_queue.key("outbox"))
    stored = live_queue.job(mail.id)
    assert (stored.queue, stored.state, stored.priority, stored.tags) == ("mail", JobState.SCHEDULED, -4, ("a",))
    assert set(live_queue.run(list_queue_names())) == {"line", "mail", "print"}
    assert live_queue.count("forwarded") == 2


@pytest.mark.slow
def test_large_follow_ups_are_forwarded_in_several_calls_and_in_order(live_queue: LiveQueue) -> None:
    jobs = [new_job("next", b"x" * 1_000_000, queue="other") for _ in range(12)]
    for start in range(0, 12, 4):
        live_queue.settle(parent(live_queue), Outcome.COMPLETE, follow_ups=tuple(jobs[start : start + 4]))

    forwarded = [live_queue.run(forward_follow_ups(live_queue.name, limit=200)).forwarded for _ in range(3)]

    assert forwarded == [5, 5, 2]
    assert ready_in(live_queue, "other") == [job.id for job in jobs]


def forward_all(live_queue: LiveQueue) -> None:
    for _ in range(50):
        if not live_queue.run(forward_follow_ups(live_queue.name, limit=7)).left:
            return
    raise AssertionError("the outbox does not empty")


def ready_in(live_queue: LiveQueue, queue: str) -> list[str]:
    return [entry[16:].decode() for entry in live_queue.raw.zrange(f"lf:{{{queue}}}:ready", 0, -1)]


def test_those_of_other_queues_keep_their_order(live_queue: LiveQueue) -> None:
    jobs = [child(queue) for queue in ("mail", "print") * 40]
    for family in (jobs[:50], jobs[50:]):
        live_queue.settle(parent(live_queue), Outcome.COMPLETE, follow_ups=tuple(family))

    forward_all(live_queue)

    for queue in ("mail", "print"):
        assert ready_in(live_queue, queue) == [job.id for job in jobs if job.queue == queue]
    assert live_queue.raw.keys(live_queue.key("outbox*")) == []


def test_outbox_is_shared_with_workers_that_keep_no_order(live_queue: LiveQueue) -> None:
    forwarded, unordered, *others = jobs = [child("mail") for _ in range(12)]
    live_queue.settle(parent(live_queue), Outcome.COMPLETE, follow_ups=tuple(jobs))
    live_queue.raw.hdel(live_queue.key("outbox"), forwarded.id)
    live_queue.raw.zrem(live_queue.key("outbox:mail"), unordered.id)

    forward_all(live_queue)

    assert sorted(ready_in(live_queue, "mail")) == sorted(job.id for job in (unordered, *others))
    assert live_queue.raw.keys(live_queue.key("outbox*")) == []


def test_only_a_key_that_the_task_chose_lasts_a_day_after_forwarding(live_queue: LiveQueue) -> None:
    live_queue.settle(
        parent(live_queue), Outcome.COMPLETE, follow_ups=(child("mail"), child("mail", idempotency_key="key"))
    )

    forward_all(live_queue)

    lasts_long = {
        key.decode(): live_queue.raw.pttl(key) > FORWARDED_KEY_MS for key in live_queue.raw.keys("lf:{mail}:idem:*")
    }
    assert lasts_long.pop(f"lf:{{mail}}:{IDEMPOTENCY_KEY}")
    assert list(lasts_long.values()) == [False]


def test_a_round_repeated_forwards_nothing_twice(live_queue: LiveQueue) -> None:
    mail = child("mail")
    live_queue.settle(parent(live_queue), Outcome.COMPLETE, follow_ups=(mail,))
    first = live_queue.run(forward_follow_ups(live_queue.name))

    again = live_queue.run(forward_follow_ups(live_queue.name))

    assert (first.forwarded, again.forwarded, again.left) == (1, 0, 0)


def test_a_queue_that_takes_no_jobs_now_does_not_hold_up_another(live_queue: LiveQueue) -> None:
    """The plan is told by hand that one queue is full, and goes on with the other."""
    live_queue.settle(parent(live_queue), Outcome.COMPLETE, follow_ups=(child("full"), child("mail")))
    plan = forward_follow_ups(live_queue.name)
    step = next(plan)
    try:
        while True:
            is_enqueue = isinstance(step, Call) and step.script is SCRIPTS.load("enqueue_forwarded")
            is_full = is_enqueue and "{full}" in step.keys[0][1]
            step = plan.throw(StoreFull("no memory left")) if is_full else plan.send(live_queue.run(step))  # type: ignore[arg-type]  # a call
    except StopIteration as end:
        forwarded = end.value

    assert (forwarded.forwarded, forwarded.refused, forwarded.left) == (1, 0, 1)
    assert live_queue.run(forward_follow_ups(live_queue.name)).forwarded == 1


def test_a_queue_that_can_never_be_is_refused_and_noted_with_the_parent(live_queue: LiveQueue) -> None:
    job = parent(live_queue)
    live_queue.settle(job, Outcome.COMPLETE, follow_ups=(replace(child("mail"), queue="no such name"),))

    forwarded = live_queue.run(forward_follow_ups(live_queue.name))

    assert (forwarded.forwarded, forwarded.refused, forwarded.left) == (0, 1, 0)
    assert live_queue.count("follow_ups_refused") == 1
    [note] = live_queue.run(get_job_log(live_queue.name, job.id))
    assert "refused" in note.text


def test_follow_up_for_one_queue_too_many_is_a_dead_job_that_can_run(live_queue: LiveQueue, monkeypatch) -> None:
    follow_up = new_job("ship", {"order": 7}, queue="one-too-many", key="acme", ordered=True)
    live_queue.settle(parent(live_queue), Outcome.COMPLETE, follow_ups=(follow_up,))
    monkeypatch.setattr(limits, "MAX_QUEUES", 1)

    live_queue.run(forward_follow_ups(live_queue.name))

    dead = live_queue.job(follow_up.id)
    assert (dead.state, dead.reason, dead.ordered) == ("dead", "too_many_queues", False)
    assert "(one-too-many)" in dead.error.message
    live_queue.run(retry_call(live_queue.name, follow_up.id, action_id="retry"))
    assert live_queue.claim_one().payload == follow_up.payload


def test_an_exchange_carries_a_bounded_number(live_queue: LiveQueue) -> None:
    job = parent(live_queue)
    many = tuple(child("line") for _ in range(MAX_FOLLOW_UPS + 1))

    with pytest.raises(ValueError, match="follow-ups"):
        live_queue.exchange(0, [Settlement(job.id, job.token, Outcome.COMPLETE, follow_ups=many)])
    assert live_queue.settle(job, Outcome.COMPLETE, follow_ups=many[:-1]) is ResultCode.OK
    assert live_queue.count("enqueued") == 1 + MAX_FOLLOW_UPS


def test_a_follow_up_that_is_there_already_is_stored_once(live_queue: LiveQueue) -> None:
    job, known = parent(live_queue), child("line")
    live_queue.run(enqueue_job(known))

    live_queue.settle(job, Outcome.COMPLETE, follow_ups=(known,))

    assert live_queue.count("enqueued") == 2


@pytest.mark.parametrize("name", [IDEMPOTENCY_KEY, "unique:key", "meta", "outbox"])
def test_a_completion_whose_follow_ups_cannot_be_stored_changes_nothing_and_can_be_repeated(
    live_queue: LiveQueue, name: str
) -> None:
    """Otherwise the repeated completion is answered `already_done`, and the follow-ups are lost."""
    job = parent(live_queue)
    follow_ups = (child("line", idempotency_key="key", unique_key="key"), child("mail"))

    with live_queue.planted(name, b"foreign") if name in ("meta", "outbox") else foreign_hash(live_queue, name):
        before = live_queue.raw.hgetall(live_queue.record_key(job.id))
        with pytest.raises(ScriptFault):
            live_queue.settle(job, Outcome.COMPLETE, follow_ups=follow_ups)
        assert live_queue.raw.hgetall(live_queue.record_key(job.id)) == before

    assert live_queue.settle(job, Outcome.COMPLETE, follow_ups=follow_ups) is ResultCode.OK
    assert live_queue.state(follow_ups[0].id) is JobState.READY
    assert live_queue.raw.hlen(live_queue.key("outbox")) == 1


@contextmanager
def foreign_hash(live_queue: LiveQueue, name: str) -> Iterator[None]:
    """Another program's hash stands in the place of one of the queue's strings meanwhile."""
    live_queue.raw.hset(live_queue.key(name), "foreign", "1")
    yield
    live_queue.raw.delete(live_queue.key(name))


def test_a_job_may_be_followed_by_one_with_its_own_unique_key(live_queue: LiveQueue) -> None:
    live_queue.add("parent", unique_key="key")
    successor = child("line", unique_key="key")

    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE, follow_ups=(successor,))

    assert live_queue.state(successor.id) is JobState.READY


def start_forwarding(live_queue: LiveQueue, forwarder: str):
    """Returns the rest of a plan that has read the outbox."""
    plan = forward_follow_ups(live_queue.name, forwarder=forwarder)
    read = live_queue.run(next(plan))

    def rest():
        reply = read
        try:
            while True:
                reply = yield plan.send(reply)
        except StopIteration as end:
            return end.value

    return rest()


def test_forwarders_take_turns_and_see_what_was_added_during_theirs(live_queue: LiveQueue) -> None:
    live_queue.settle(parent(live_queue), Outcome.COMPLETE, follow_ups=(child("other"),))
    first = start_forwarding(live_queue, "first")
    live_queue.settle(parent(live_queue), Outcome.COMPLETE, follow_ups=(child("other"),))

    assert live_queue.run(forward_follow_ups(live_queue.name, forwarder="second")).is_skipped
    assert live_queue.run(first) == ForwardResult(forwarded=1, refused=0, left=1)
    assert live_queue.run(forward_follow_ups(live_queue.name, forwarder="second")) == ForwardResult(1, 0, 0)


@pytest.mark.parametrize(
    ("size", "later_ms", "is_skipped"),
    [(10, 1001, False), (1_000_000, 1001, True), (1_000_000, 3010, False), (10, -3_600_000, False)],
    ids=["small", "large", "large and late", "clock was set back"],
)
def test_turn_of_a_dead_forwarder_ends(live_queue: LiveQueue, size: int, later_ms: int, is_skipped: bool) -> None:
    live_queue.settle(parent(live_queue), Outcome.COMPLETE, follow_ups=(new_job("next", b"x" * size, queue="other"),))
    start_forwarding(live_queue, "dead")
    live_queue.raw.hincrby(live_queue.key("meta"), "forwarding_until", -later_ms)

    assert live_queue.run(forward_follow_ups(live_queue.name, forwarder="second")).is_skipped is is_skipped
