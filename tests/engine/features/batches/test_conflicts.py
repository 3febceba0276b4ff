"""Every member runs before `then`, or the caller gets an error."""

import pytest

from leaseforge.core.transitions.outbox.follow_ups import forward_follow_ups
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.batches.producer import add_to_batch, create_batch
from leaseforge.features.search.find import find_jobs
from leaseforge.model import limits
from leaseforge.model.errors import BatchConflict, IdempotencyConflict
from leaseforge.model.jobs import Members
from leaseforge.model.query import parse_query
from leaseforge.model.states import JobState
from tests.engine.test_batch_counting import complete, job, retry, start
from tests.support.live_queue import LiveQueue, replies_lost

HOUR_MS = 3_600_000
ID = "00000000-0000-4000-8000-000000000001"


def letters(names, *, fails=False):
    yield from (job(payload={"to": name}) for name in names)
    if fails:
        raise EOFError


@pytest.fixture(params=["batch", "add_to_batch"])
def send(request, live_queue, monkeypatch):
    """Sends members under one key, two at a time. Returns the id of the batch."""
    monkeypatch.setattr(limits, "MAX_BULK", 2)
    if request.param == "batch":
        return lambda jobs: live_queue.run(create_batch(jobs, job(idempotency_key="k"))).id
    batch = start(live_queue, job("elsewhere"))
    return lambda jobs: live_queue.run(add_to_batch("line", batch, jobs, idempotency_key="k")) or batch


@pytest.mark.parametrize("repeat", ["cde", "acbde", "a"])
def test_interrupted_call_continues_only_with_its_own_members(live_queue, send, repeat):
    with pytest.raises(EOFError):
        send(letters("abc", fails=True))

    with pytest.raises(BatchConflict, match="got other members"):
        send(letters(repeat))
    send(letters("bacde"))

    assert [claim.payload for claim in live_queue.claim(9)] == [b'{"to":"%c"}' % name for name in b"abcde"]


@pytest.mark.parametrize("repeat", ["abx", "abcd", "c"])
def test_finished_call_refuses_other_members(live_queue, send, repeat):
    send(letters("abc"))

    with pytest.raises(BatchConflict, match="got other members"):
        send(letters(repeat))

    assert len(live_queue.ready()) == 3


@pytest.mark.parametrize("repeat", ["abc", "cba", ""])
def test_finished_call_accepts_the_same_members_or_none(live_queue, send, repeat):
    assert send(letters("abc")) == send(letters(repeat))
    assert len(live_queue.ready()) == 3


def test_order_of_fields_and_delays_are_no_difference(send):
    assert send([job(payload=b'{"a":1,"b":2}', delay_ms=2)]) == send([job(payload=b'{"b": 2, "a": 1}', delay_ms=1)])


def test_call_that_an_earlier_release_began_continues_by_position(live_queue, send):
    with pytest.raises(EOFError):
        send(letters("abc", fails=True))
    [key] = live_queue.raw.keys(live_queue.key("batch:*"))
    live_queue.raw.hdel(key, *(field for field in live_queue.raw.hkeys(key) if field.count(b":") == 2))

    send(letters("abcde"))

    assert len(live_queue.ready()) == 5


@pytest.mark.parametrize("is_running", [False, True])
@pytest.mark.parametrize("key", [{"unique_key": "u"}, {"idempotency_key": "i"}, {"id": ID}])
def test_batch_waits_for_the_job_that_its_member_duplicates(live_queue, key, is_running):
    holder = live_queue.add(payload=None, **key)
    claim = live_queue.claim_one() if is_running else None

    batch = live_queue.run(replies_lost(create_batch([job(**key), job(**key)], job()))).id

    assert live_queue.job(batch).members == Members(open=1)
    assert [found.id for found in live_queue.run(find_jobs(parse_query(f"batch:{batch}"))).items] == [holder]
    live_queue.settle(claim or live_queue.claim_one(), Outcome.COMPLETE)
    assert live_queue.claim_one().members == Members(completed=1)


def test_job_of_another_queue_joins_before_the_batch_can_end(live_queue):
    live_queue.add(unique_key="u")

    batch = live_queue.run(create_batch([job(unique_key="u")], job("home"))).id

    with LiveQueue(live_queue.url, "home") as home:
        assert home.job(batch).members == Members(open=1)


@pytest.mark.parametrize("timing", [{"delay_ms": HOUR_MS}, {"debounce_ms": HOUR_MS}])
def test_job_with_the_members_own_delay_joins(live_queue, timing):
    live_queue.add(unique_key="u", **timing)

    assert live_queue.job(start(live_queue, job(unique_key="u", **timing))).members == Members(open=1)


def test_debounced_member_leaves_the_member_of_another_batch_alone(live_queue):
    batches = [start(live_queue, job(unique_key="u", debounce_ms=HOUR_MS)) for _ in range(2)]

    assert [live_queue.job(batch).members for batch in batches] == [Members(open=1)] * 2


HOLDERS = {
    "member": lambda queue: start(queue, job(unique_key="u", priority=-1)),
    "delayed": lambda queue: queue.add(unique_key="u", delay_ms=HOUR_MS),
    "then": lambda queue: queue.run(create_batch([job("elsewhere")], job(unique_key="u"))),
}


@pytest.mark.parametrize("holder", HOLDERS)
def test_job_that_cannot_join_is_a_conflict_and_then_does_not_run(live_queue, holder):
    HOLDERS[holder](live_queue)
    ready, then = live_queue.ready(), job()

    with pytest.raises(BatchConflict, match="unique=False"):
        live_queue.run(create_batch([job(), job(unique_key="u")], then))

    assert (live_queue.ready(), live_queue.state(then.id)) == (ready, JobState.CANCELLED)


def test_call_with_a_key_continues_when_the_other_job_has_ended(live_queue, send):
    start(live_queue, job(unique_key="u"))
    with pytest.raises(BatchConflict):
        send([job(), job(), job(), job(unique_key="u")])
    complete(live_queue)

    batch = send([job(), job(), job(), job(unique_key="u")])

    assert len([each for each in live_queue.jobs(JobState.READY) if each.batch == batch]) == 4


def add_from_task(live_queue, home, **fields):
    """Completes a member of a new batch, which adds one to `line`. Returns the batch's counts."""
    with LiveQueue(live_queue.url, home) as queue:
        batch = queue.run(create_batch([job(home, priority=9)], job(home))).id
        member = job(batch=batch, batch_queue=home, **fields)
        queue.settle(queue.claim_one(), Outcome.COMPLETE, follow_ups=(member,))
        queue.run(forward_follow_ups(home))
        return queue.job(batch).members


@pytest.mark.parametrize("home", ["line", "home"])
def test_duplicate_that_a_task_adds_joins_too(live_queue, home):
    live_queue.add(unique_key="u")

    assert add_from_task(live_queue, home, unique_key="u") == Members(open=1, completed=1)


@pytest.mark.parametrize("home", ["line", "home"])
@pytest.mark.parametrize("key", [{"unique_key": "u"}, {"id": ID}])
def test_conflict_of_a_member_that_a_task_adds_is_a_dead_job(live_queue, home, key):
    holder = job(**key)
    start(live_queue, holder)

    assert add_from_task(live_queue, home, **key) == Members(completed=1, dead=1)

    [dead] = live_queue.jobs(JobState.DEAD)
    retry(live_queue, dead.id)
    assert (dead.reason, {holder.id, dead.id} <= set(live_queue.ready())) == ("batch_conflict", True)


def test_member_that_a_task_adds_for_one_queue_too_many_is_dead(live_queue, monkeypatch):
    batch = start(live_queue, job())
    member = job("one-too-many", batch=batch, batch_queue="line")
    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE, follow_ups=(member,))
    monkeypatch.setattr(limits, "MAX_QUEUES", 1)

    live_queue.run(forward_follow_ups("line"))

    assert live_queue.job(batch).members == Members(completed=1, dead=1)


def test_member_with_a_used_idempotency_key_is_dead(live_queue):
    live_queue.add("other", idempotency_key="i")
    member, then = job(idempotency_key="i"), job()

    with pytest.raises(IdempotencyConflict):
        live_queue.run(create_batch([job(), member], then))

    assert live_queue.job(member.id).reason == "idempotency_conflict"
    assert live_queue.job(then.id).members == Members(open=1, dead=1)
