"""A burst of requests runs once, with the last payload."""

from dataclasses import replace
from datetime import timedelta

import pytest

from leaseforge import BadInput, named_job
from leaseforge.core.transitions.actions.jobs import promote_job, reschedule_job
from leaseforge.core.transitions.enqueue.calls import enqueue_job, enqueue_jobs
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.batches.producer import create_batch
from leaseforge.model.states import JobState, ResultCode
from tests.support.audit import audit_all

MINUTE = timedelta(minutes=1)


@pytest.fixture
def live_queue(live_queue):
    yield live_queue
    audit_all(live_queue.raw, live_queue.name)


def request(payload, type="reindex", **options):
    return named_job(type, payload, **{"queue": "line", "unique": "shop:1", "debounce": 60} | options)


def send(live_queue, payload, **options):
    return live_queue.run(enqueue_job(request(payload, **options))).id


@pytest.mark.parametrize("payloads", [(b"a", b"b"), (b"a" * 20_000, b"b"), (b"a", b"b" * 20_000)])
def test_later_request_replaces_payload_and_options(live_queue, payloads):
    first = send(live_queue, payloads[0], priority=3, key="old", max_attempts=2, expires=60)

    second = live_queue.run(enqueue_job(request(payloads[1], debounce=120, key="new")))

    job = live_queue.job(first)
    assert (second.id, second.answer) == (first, ResultCode.DUPLICATE)
    assert (job.payload, job.priority, job.key) == (payloads[1], 0, "new")
    assert (job.options.max_attempts, job.expires_at) == (None, None)
    assert job.due_at >= job.created_at + 2 * MINUTE
    assert (live_queue.count("enqueued"), live_queue.count("debounced")) == (1, 1)


def test_burst_in_one_call_is_one_job(live_queue):
    stored = live_queue.run(enqueue_jobs([request(number, expires=60) for number in range(3)]))

    [job] = live_queue.jobs(JobState.SCHEDULED)
    assert {each.id for each in stored} == {job.id}
    assert (live_queue.job(job.id).payload, job.expires_at) == (b"2", job.due_at + MINUTE)


@pytest.mark.parametrize(("options", "minutes"), [({}, 10), ({"debounce_for": 90}, 1.5)])
def test_first_request_sets_the_latest_due_time(live_queue, options, minutes):
    first = send(live_queue, 1, **options)

    send(live_queue, 2, debounce=3600)

    assert live_queue.job(first).due_at == live_queue.job(first).created_at + minutes * MINUTE


def test_request_does_not_undo_an_operators_later_time(live_queue):
    first = send(live_queue, 1)
    live_queue.run(reschedule_job(first, delay=86_400, action_id="op"))
    due_at = live_queue.job(first).due_at

    assert send(live_queue, 2) == first
    assert (live_queue.job(first).due_at, live_queue.job(first).payload) == (due_at, b"2")


@pytest.mark.parametrize("state", ["ready", "running", "retrying"])
def test_update_of_a_job_that_is_due_or_started_becomes_a_new_job(live_queue, state):
    first = send(live_queue, 1)
    live_queue.run(promote_job(first, action_id="op"))
    if state != "ready":
        running = live_queue.claim_one()
    if state == "retrying":
        live_queue.settle(running, Outcome.FAIL, error_kind="Broken", delay_ms=60_000)

    second = send(live_queue, 2)

    assert send(live_queue, 3) == second != first
    assert (live_queue.state(first), live_queue.job(first).payload, live_queue.job(second).payload) == (
        state,
        b"1",
        b"3",
    )


@pytest.mark.parametrize("in_one_call", [False, True])
@pytest.mark.parametrize("other", [{"type": "other"}, {"created_by": "other"}, {"debounce": None, "delay": 60}])
def test_job_of_another_task_or_creator_or_without_debounce_is_never_changed(live_queue, other, in_one_call):
    jobs = [request(1, **other), request(2)]

    for call in [jobs] if in_one_call else [jobs[:1], jobs[1:]]:
        live_queue.run(enqueue_jobs(call))

    assert [live_queue.job(job.id).payload for job in jobs] == [b"1", b"2"]


def test_request_without_debounce_is_an_ordinary_duplicate(live_queue):
    first = send(live_queue, 1)

    assert send(live_queue, 2, debounce=None) == first
    assert live_queue.job(first).payload == b"1"


@pytest.mark.parametrize("is_due", [False, True])
@pytest.mark.parametrize("repeated", [0, 1, 2])
def test_repeated_request_does_not_bring_an_older_payload_back(live_queue, repeated, is_due):
    jobs = [request(0), request(1), request(2, idempotency_key="two"), request(3)]
    live_queue.run(enqueue_jobs(jobs))
    if is_due:
        live_queue.run(promote_job(jobs[0].id, action_id="op"))
    jobs[2] = request(2, idempotency_key="two")

    with live_queue.unchanged():
        assert live_queue.run(enqueue_job(jobs[repeated])).id == jobs[0].id


def test_search_finds_only_the_tags_of_the_last_request(live_queue):
    for number in (1, 2):
        job = replace(request(number, tags=[f"t{number}", "both"]), search=(f"order:{number}",))
        live_queue.run(enqueue_job(job))

    tags = {key.decode().partition("index:tag:")[2] for key in live_queue.raw.keys(live_queue.key("index:tag:*"))}
    assert tags == {"t2", "both", "order:2"}


def test_follow_up_debounces(live_queue):
    first = send(live_queue, 1)
    live_queue.add()

    live_queue.settle(live_queue.claim_one(), Outcome.COMPLETE, follow_ups=(request(2),))

    assert live_queue.job(first).payload == b"2"


def test_then_of_a_batch_cannot_be_debounced(live_queue):
    with pytest.raises(BadInput, match="remove `debounce`"):
        live_queue.run(create_batch([], request(1)))
