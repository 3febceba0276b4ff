"""pause and resume: whether jobs of a queue can be claimed."""

from datetime import UTC, datetime, timedelta

import pytest

from leaseforge.core.queries.queues import get_queue
from leaseforge.core.transitions.actions.queues import pause_queue, resume_queue
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.errors import BadInput, QueueNotFound
from leaseforge.model.states import JobState, ResultCode
from tests.support.live_queue import LiveQueue


def test_no_claim_succeeds_after_a_pause_has_returned(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    assert live_queue.run(pause_queue(live_queue.name)) is ResultCode.OK

    assert live_queue.exchange(1).status is ResultCode.PAUSED

    live_queue.add()
    assert live_queue.claim(200) == ()
    assert live_queue.state(job_id) is JobState.READY
    assert live_queue.run(get_queue(live_queue.name)).paused


def test_jobs_enqueued_while_paused_are_claimed_after_the_resume(live_queue: LiveQueue) -> None:
    first = live_queue.add()
    live_queue.run(pause_queue(live_queue.name))
    second = live_queue.add()

    assert live_queue.run(resume_queue(live_queue.name)) is ResultCode.OK

    assert [job.id for job in live_queue.claim(5)] == [first, second]
    assert not live_queue.run(get_queue(live_queue.name)).paused


def test_a_running_job_goes_on_in_a_paused_queue(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    claimed = live_queue.claim_one()
    live_queue.run(pause_queue(live_queue.name))

    assert live_queue.renew(claimed) == (ResultCode.OK,)
    assert live_queue.settle(claimed, Outcome.COMPLETE) is ResultCode.OK

    assert live_queue.state(job_id) is JobState.COMPLETED


def test_a_resume_wakes_a_worker_if_there_is_work(live_queue: LiveQueue) -> None:
    live_queue.add()
    live_queue.run(pause_queue(live_queue.name))
    live_queue.take_wake_token()

    live_queue.run(resume_queue(live_queue.name))

    assert live_queue.take_wake_token()


def test_a_resume_without_work_wakes_nobody(live_queue: LiveQueue) -> None:
    live_queue.add()
    live_queue.claim_one()
    live_queue.take_wake_token()
    live_queue.run(pause_queue(live_queue.name))

    live_queue.run(resume_queue(live_queue.name))

    assert not live_queue.take_wake_token()


def test_a_worker_woken_into_a_paused_queue_does_not_pass_the_token_on(live_queue: LiveQueue) -> None:
    live_queue.add()
    live_queue.run(pause_queue(live_queue.name))
    live_queue.take_wake_token()

    live_queue.exchange(0)
    live_queue.sweep()

    assert not live_queue.take_wake_token()


def test_pausing_and_resuming_twice_is_already_done(live_queue: LiveQueue) -> None:
    live_queue.add()

    assert live_queue.run(resume_queue(live_queue.name)) is ResultCode.ALREADY_DONE
    live_queue.run(pause_queue(live_queue.name))
    with live_queue.unchanged():
        assert live_queue.run(pause_queue(live_queue.name)) is ResultCode.ALREADY_DONE


def test_an_unknown_queue_can_be_neither_paused_nor_resumed(live_queue: LiveQueue) -> None:
    for action in (pause_queue, resume_queue):
        with pytest.raises(QueueNotFound, match="nowhere"):
            live_queue.run(action("nowhere"))

    assert live_queue.raw.keys("*") == []


@pytest.mark.parametrize("name", ["", "a b", "a{b}", "sys", "x" * 65, "a\n"])
def test_a_bad_name_is_refused(live_queue: LiveQueue, name: str) -> None:
    for action in (pause_queue, resume_queue):
        with pytest.raises(BadInput, match="queue"):
            live_queue.run(action(name))


def read_note(live_queue, key):
    info = live_queue.run(get_queue(live_queue.name))
    paused = info.find_pause(key)
    return (paused.by, paused.reason, paused.at) if key else (info.paused_by, info.pause_reason, info.paused_at)


@pytest.mark.parametrize("key", [None, "acme"])
def test_second_pause_keeps_the_start_and_only_a_new_reason_replaces_the_note(live_queue, key):
    live_queue.add()
    tomorrow = datetime.now(UTC) + timedelta(days=1)

    def pause(**options):
        return live_queue.run(pause_queue(live_queue.name, key=key, **options))

    pause(user="ada", reason=" Legal hold\nCase 7 ")
    *note, start = read_note(live_queue, key)
    assert note == ["ada", "Legal hold\nCase 7"]
    assert abs(datetime.now(UTC) - start) < timedelta(hours=1)

    assert pause(reason="Rate limited", until=tomorrow, may_shorten=False) is ResultCode.ALREADY_DONE
    assert pause(user="bob", until=tomorrow) is ResultCode.OK
    assert read_note(live_queue, key) == (*note, start)

    assert pause(user="bob", until=tomorrow, reason="Audit") is ResultCode.OK
    assert read_note(live_queue, key) == ("bob", "Audit", start)

    live_queue.run(resume_queue(live_queue.name, key=key))
    assert not [field for field in live_queue.raw.hkeys(live_queue.key("meta")) if b"pause" in field]


def test_pause_by_an_earlier_release_does_not_take_over_an_old_note(live_queue):
    live_queue.add()
    live_queue.run(pause_queue(live_queue.name, user="ada", reason="Legal hold"))

    live_queue.raw.hset(live_queue.key("meta"), "paused_by", "bob")

    assert read_note(live_queue, None) == ("bob", "", None)


@pytest.mark.parametrize("reason", ["x" * 501, None])
def test_invalid_reason_pauses_nothing(live_queue, reason):
    live_queue.add()

    with pytest.raises(BadInput, match="at most 500 characters"):
        live_queue.run(pause_queue(live_queue.name, reason=reason))

    assert not live_queue.run(get_queue(live_queue.name)).paused
