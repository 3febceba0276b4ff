"""claim: ready -> running."""

import pytest

from leaseforge.core.queries.queues import get_queue
from leaseforge.core.transitions.actions.queues import pause_call, pause_queue
from leaseforge.core.transitions.claim.exchange import exchange_call
from leaseforge.model.job_request import AttemptLimits
from leaseforge.model.states import JobState, ResultCode
from tests.support.live_queue import LEASE_MS, LiveQueue

TRACEPARENT = "00-" + "1" * 32 + "-" + "2" * 16 + "-01"


def test_a_claim_hands_over_everything_the_job_was_enqueued_with(live_queue: LiveQueue) -> None:
    options = {"max_attempts": 7, "timeout_ms": 900, "backoff_base_ms": 5, "backoff_cap_ms": 6}
    payload = bytes(range(256))
    job_id = live_queue.add(
        "send 📨", payload, priority=-3, tags=("a", "b"), traceparent=TRACEPARENT, content_type="text/x", **options
    )
    before_ms = live_queue.now_ms()

    claimed = live_queue.claim_one(run_id="worker-7")

    assert (claimed.id, claimed.queue, claimed.type, claimed.payload) == (job_id, "line", "send 📨", payload)
    assert (claimed.priority, claimed.content_type, claimed.tags) == (-3, "text/x", ("a", "b"))
    assert claimed.traceparent == TRACEPARENT
    assert claimed.options == AttemptLimits(**options)
    assert (claimed.attempt, claimed.failures, claimed.recoveries, claimed.replays) == (1, 0, 0, 0)
    assert claimed.created_at_ms == claimed.ready_at_ms <= before_ms
    assert claimed.token == f"{claimed.fence}.worker-7"


def test_a_claimed_job_is_running_under_a_lease(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    before_ms = live_queue.now_ms()

    claimed = live_queue.claim_one(run_id="worker-7", lease_ms=4000)

    job = live_queue.job(job_id)
    assert job.state is JobState.RUNNING
    assert job.attempts == 1
    assert job.worker == "worker-7"
    assert job.started_at is not None
    assert job.lease is not None
    assert job.lease.fence == claimed.fence
    expires_ms = job.lease.expires_at.timestamp() * 1000
    assert before_ms + 4000 <= expires_ms <= live_queue.now_ms() + 4000
    assert live_queue.field(job_id, "rev") == "2"
    assert live_queue.count("claimed") == 1
    assert live_queue.raw.hget(live_queue.key("meta"), "lease_ms") == b"4000"


def test_jobs_come_by_priority_then_in_the_order_they_became_ready(live_queue: LiveQueue) -> None:
    low = live_queue.add(priority=-1)
    first, second = live_queue.add(), live_queue.add()
    high = live_queue.add(priority=2**31 - 1)
    lowest = live_queue.add(priority=-(2**31))

    claimed = [job.id for job in live_queue.claim(5)]

    assert claimed == [high, first, second, low, lowest]


def test_an_empty_queue_answers_empty(live_queue: LiveQueue) -> None:
    answer = live_queue.exchange(5)

    assert (answer.status, answer.claimed, answer.more, answer.wait_ms) == (ResultCode.EMPTY, (), False, None)


@pytest.mark.parametrize(("until_ms", "is_over"), [(0, False), (2**42, False), (1, True)])
def test_sweep_resumes_a_queue_after_the_end_of_its_pause(live_queue: LiveQueue, until_ms: int, is_over: bool) -> None:
    live_queue.add()
    live_queue.run(pause_call(live_queue.name, until_ms))
    live_queue.take_wake_token()
    assert live_queue.run(get_queue(live_queue.name)).paused is not is_over

    live_queue.sweep()

    assert live_queue.take_wake_token() is is_over
    assert bool(live_queue.claim()) is is_over


def test_a_paused_queue_answers_paused_and_gives_nothing_out(live_queue: LiveQueue) -> None:
    live_queue.add()
    live_queue.run(pause_queue(live_queue.name))

    answer = live_queue.exchange(5)

    assert (answer.status, answer.claimed, answer.more) == (ResultCode.PAUSED, (), False)
    assert answer.wait_ms is None


def test_a_claim_takes_no_more_than_was_asked_for(live_queue: LiveQueue) -> None:
    ids = live_queue.add_many(5)

    answer = live_queue.exchange(2)

    assert [job.id for job in answer.claimed] == ids[:2]
    assert answer.status is ResultCode.OK
    assert answer.more
    assert live_queue.ready() == ids[2:]


@pytest.mark.parametrize("want", [-1, 201])
def test_more_than_a_script_may_touch_cannot_be_asked_for(live_queue: LiveQueue, want: int) -> None:
    with pytest.raises(ValueError, match="at most 200"):
        exchange_call(live_queue.name, run_id="w1", number=1, lease_ms=LEASE_MS, want=want)


def test_two_hundred_jobs_come_in_one_claim(live_queue: LiveQueue) -> None:
    ids = live_queue.add_many(201)

    claimed = live_queue.claim(200)

    assert [job.id for job in claimed] == ids[:200]
    assert len({job.token for job in claimed}) == 200


def test_a_claim_stops_at_four_mebibytes_of_payload(live_queue: LiveQueue) -> None:
    ids = [live_queue.add(payload=bytes(1024 * 1024)) for _ in range(6)]

    first, second = live_queue.exchange(6), live_queue.exchange(6)

    assert [job.id for job in first.claimed] == ids[:4]
    assert first.more
    assert [job.id for job in second.claimed] == ids[4:]
    assert all(len(job.payload) == 1024 * 1024 for job in first.claimed + second.claimed)


def test_a_claim_that_leaves_work_wakes_one_more_worker(live_queue: LiveQueue) -> None:
    live_queue.add_many(3)
    assert live_queue.take_wake_token()

    live_queue.claim(2)

    assert live_queue.take_wake_token()
    assert not live_queue.take_wake_token()


def test_a_claim_that_takes_the_last_job_wakes_nobody(live_queue: LiveQueue) -> None:
    live_queue.add_many(2)
    live_queue.take_wake_token()

    live_queue.claim(2)

    assert not live_queue.take_wake_token()


def test_a_worker_without_room_passes_the_wake_token_on(live_queue: LiveQueue) -> None:
    live_queue.add()
    live_queue.take_wake_token()

    answer = live_queue.exchange(0)

    assert answer.claimed == ()
    assert answer.more
    assert live_queue.take_wake_token()


def test_tokens_go_on_from_the_last_one_even_when_it_is_ahead_of_the_clock(live_queue: LiveQueue) -> None:
    live_queue.add_many(2)
    live_queue.raw.hset(live_queue.key("meta"), "fence", 2**52)

    first, second = live_queue.claim(2)

    assert 2**52 < first.fence < second.fence


def test_tokens_grow_even_after_the_queue_lost_its_last_one(live_queue: LiveQueue) -> None:
    live_queue.add_many(2)
    first = live_queue.claim_one()
    live_queue.raw.hdel(live_queue.key("meta"), "fence")

    second = live_queue.claim_one()

    assert second.fence > first.fence


def test_the_longest_lease_that_was_used_is_remembered(live_queue: LiveQueue) -> None:
    live_queue.add_many(2)

    live_queue.claim_one(lease_ms=60_000)
    live_queue.claim_one(lease_ms=1000)

    assert live_queue.raw.hget(live_queue.key("meta"), "lease_ms") == b"60000"


def test_small_and_large_payloads_reach_their_jobs(live_queue: LiveQueue) -> None:
    payloads = [b"a" * 65, b"", b"\xff" * 64, b"lost" * 20, b"007", b"b" * 100, b"12"]
    jobs = {live_queue.add(payload=payload): payload for payload in payloads}
    lost = list(jobs)[3]
    live_queue.remove_payload(lost)
    del jobs[lost]

    first, repeated = live_queue.exchange(10), live_queue.exchange(10, number=live_queue.last_number)

    assert {job.id: job.payload for job in first.claimed} == jobs
    assert repeated.claimed == first.claimed
    assert {job_id: live_queue.job(job_id).payload for job_id in jobs} == jobs
    assert {live_queue.raw.object("encoding", live_queue.record_key(job_id)) for job_id in jobs} == {b"listpack"}


def test_a_small_payload_of_layout_5_is_read_from_its_key(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    live_queue.remove_payload(job_id)
    live_queue.raw.set(live_queue.record_key(job_id, ":in"), b"[5]")

    assert live_queue.claim_one().payload == live_queue.job(job_id).payload == b"[5]"
