"""Fields that hold no number or no text: they count as unset, and nothing that touches the job stops at them."""

import pytest

from leaseforge.core.queries.jobs import list_jobs
from leaseforge.core.queries.queues import QueueLimits, get_queue
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.states import JobState
from tests.support.live_queue import LiveQueue

NUMBERS = ("rev", "attempts", "failures", "recoveries", "replays", "releases", "priority", "created_at", "ready_at")


@pytest.mark.parametrize("text", ["", "abc", "nan", "inf", "-1e400", "9" * 60, "\ud83d"])
def test_numbers_that_are_none_stop_neither_claim_nor_settlement_nor_recovery(live_queue: LiveQueue, text: str) -> None:
    ids = live_queue.add_many(4)
    broken = ids[1]
    raw = text.encode("utf-8", "surrogatepass")
    live_queue.raw.hset(live_queue.record_key(broken), mapping=dict.fromkeys((*NUMBERS, "size"), raw))
    live_queue.raw.hset(live_queue.key("meta"), mapping={"fence": raw, "lease_ms": raw})

    claimed = {job.id: job for _ in range(3) for job in live_queue.claim(4)}
    assert list(claimed) == ids
    live_queue.settle(claimed[broken], Outcome.RELEASE)
    live_queue.settle(live_queue.claim_one(), Outcome.FAIL, error_kind="Broken")
    live_queue.sweep()
    live_queue.expire(live_queue.claim_one().id)
    live_queue.sweep()
    assert live_queue.renew(claimed[ids[0]])[0] == "ok"

    assert live_queue.state(broken) is JobState.READY
    assert live_queue.run(get_queue(live_queue.name)).counts[JobState.READY] == 1
    assert live_queue.job(broken).rev > 0


def test_text_that_is_no_text_stops_no_claim(live_queue: LiveQueue) -> None:
    before, broken, after = live_queue.add_many(3)
    fields = ("type", "content_type", "options", "tags", "traceparent", "created_by")
    live_queue.raw.hset(live_queue.record_key(broken), mapping=dict.fromkeys(fields, b"\xff\xfe"))

    claimed = live_queue.claim(3)

    assert [job.id for job in claimed] == [before, broken, after]
    assert claimed[1].tags == ()
    assert live_queue.exchange(3, number=live_queue.last_number).claimed == claimed


def test_counters_that_are_none_hide_nothing_that_was_done(live_queue: LiveQueue) -> None:
    live_queue.add_many(2)
    live_queue.raw.hset(live_queue.key("counts"), mapping={"claimed": "many", "completed": "9" * 30})

    claimed = live_queue.claim(2)

    assert len(claimed) == 2
    live_queue.settle(claimed[0], Outcome.COMPLETE)
    totals = live_queue.run(get_queue(live_queue.name)).totals
    assert (totals["enqueued"], totals.get("claimed", 0)) == (2, 0)
    live_queue.raw.hset(live_queue.key("counts"), mapping={"claimed": 2, "completed": 1})


@pytest.mark.parametrize("part", [":history", ":out"])
def test_a_foreign_key_beside_the_record_is_replaced_when_it_is_needed(live_queue: LiveQueue, part: str) -> None:
    job_id = live_queue.add()
    live_queue.raw.hset(live_queue.record_key(job_id, part), "foreign", "1")
    claimed = live_queue.claim_one()
    outcome = Outcome.COMPLETE if part == ":out" else Outcome.RELEASE

    live_queue.settle(claimed, outcome, result=b"ours")

    job = live_queue.job(job_id)
    assert job.result == b"ours" if part == ":out" else len(job.history) == 1


def test_damaged_jobs_are_still_shown(live_queue: LiveQueue) -> None:
    ids = live_queue.add_many(4)
    live_queue.raw.delete(live_queue.record_key(ids[0]))
    live_queue.raw.set(live_queue.record_key(ids[1]), b"no hash")
    live_queue.raw.hset(
        live_queue.record_key(ids[2]), mapping={"state": "no-state", "tags": "{", "created_at": "x", "seq": "x"}
    )
    live_queue.raw.zadd(live_queue.key("ready"), {"junk": 0})
    live_queue.foreign = 1

    page = live_queue.run(list_jobs(live_queue.name, JobState.READY))
    info = live_queue.run(get_queue(live_queue.name))

    assert page.total == info.counts[JobState.READY] == 5
    assert {job.id for job in page.items} == {*ids, "junk"}
    live_queue.raw.hset(live_queue.record_key(ids[2]), "state", "ready")
    live_queue.raw.hset(live_queue.record_key(ids[2]), "seq", "3")
    live_queue.claim(5)


def test_limits_that_are_no_numbers_are_shown_as_none(live_queue: LiveQueue) -> None:
    live_queue.add()
    words = {"max_running": b"\xff", "rate": "many", "burst": "nan", "keep_ms": "inf", "keep": ""}
    live_queue.raw.hset(live_queue.key("meta"), mapping=words)

    assert live_queue.run(get_queue(live_queue.name)).limits == QueueLimits()
    live_queue.raw.hdel(live_queue.key("meta"), *words)
