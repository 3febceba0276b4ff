"""What foreign hands or lost memory did to a queue: quarantined or dropped, and never in the way of healthy jobs."""

from collections.abc import Callable

import pytest

from leaseforge.core.queries.jobs import list_jobs
from leaseforge.core.queries.queues import get_queue
from leaseforge.core.transitions.actions.jobs import DeleteOptions, delete_job, retry_job
from leaseforge.core.transitions.actions.queues import configure_queue, purge_queue
from leaseforge.model.states import JobState
from tests.support.live_queue import LiveQueue

Damage = Callable[[LiveQueue, str], None]


def record_missing(live_queue: LiveQueue, job_id: str) -> None:
    live_queue.raw.delete(live_queue.record_key(job_id))


def record_of_wrong_type(live_queue: LiveQueue, job_id: str) -> None:
    live_queue.raw.set(live_queue.record_key(job_id), b"evidence")


def payload_missing(live_queue: LiveQueue, job_id: str) -> None:
    live_queue.remove_payload(job_id)


def payload_of_wrong_type(live_queue: LiveQueue, job_id: str) -> None:
    live_queue.remove_payload(job_id)
    live_queue.raw.rpush(live_queue.record_key(job_id, ":in"), b"evidence")


def state_missing(live_queue: LiveQueue, job_id: str) -> None:
    live_queue.raw.hdel(live_queue.record_key(job_id), "state")


def sequence_missing(live_queue: LiveQueue, job_id: str) -> None:
    live_queue.raw.hdel(live_queue.record_key(job_id), "seq")


REASONS: list[tuple[Damage, str]] = [
    (record_missing, "record_missing"),
    (record_of_wrong_type, "record_of_wrong_type"),
    (payload_missing, "payload_missing"),
    (payload_of_wrong_type, "payload_missing"),
    (state_missing, "record_missing"),
    (sequence_missing, "sequence_missing"),
]


@pytest.mark.parametrize(("damage", "reason"), REASONS, ids=lambda value: getattr(value, "__name__", ""))
def test_a_claim_quarantines_what_it_cannot_hand_out_and_goes_on(
    live_queue: LiveQueue, damage: Damage, reason: str
) -> None:
    before, broken, after = live_queue.add_many(3)
    damage(live_queue, broken)

    claimed = live_queue.claim(3)

    assert [job.id for job in claimed] == [before, after]
    job = live_queue.job(broken)
    assert (job.state, job.reason) == (JobState.DEAD, reason)
    assert (live_queue.count("quarantined"), live_queue.count("dead")) == (1, 1)
    assert live_queue.ready() == []


@pytest.mark.parametrize("damage", [record_missing, record_of_wrong_type, state_missing])
def test_a_recovery_quarantines_what_it_cannot_read_and_goes_on(live_queue: LiveQueue, damage: Damage) -> None:
    ids = live_queue.add_many(3)
    live_queue.claim(3)
    live_queue.expire(*ids)
    damage(live_queue, ids[1])

    ticked = live_queue.sweep()

    assert (ticked.recovered, ticked.dead) == (2, 1)
    assert live_queue.ready() == [ids[0], ids[2]]
    assert live_queue.state(ids[1]) is JobState.DEAD


@pytest.mark.parametrize("damage", [record_missing, record_of_wrong_type, state_missing])
def test_a_promotion_quarantines_what_it_cannot_read_and_goes_on(live_queue: LiveQueue, damage: Damage) -> None:
    ids = [live_queue.add(delay_ms=60_000) for _ in range(3)]
    now = live_queue.now_ms()
    for age, job_id in enumerate(ids):
        live_queue.make_due(job_id, at_ms=now - age)
    damage(live_queue, ids[1])

    ticked = live_queue.sweep()

    assert ticked.promoted == 2
    assert live_queue.ready() == [ids[2], ids[0]]
    assert live_queue.state(ids[1]) is JobState.DEAD


def test_a_record_of_a_wrong_type_is_kept_as_evidence_until_the_job_is_erased(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    record_of_wrong_type(live_queue, job_id)
    live_queue.claim(1)

    assert live_queue.raw.get(live_queue.record_key(job_id, ":corrupt")) == b"evidence"

    live_queue.run(delete_job(job_id, options=DeleteOptions(erase=True)))
    assert live_queue.raw.keys(live_queue.record_key(job_id, "*")) == []


def test_a_quarantined_job_whose_payload_is_still_there_can_be_replayed(live_queue: LiveQueue) -> None:
    job_id = live_queue.add(payload=b"still here" * 10)
    record_missing(live_queue, job_id)
    live_queue.claim(1)

    live_queue.run(retry_job(job_id, action_id="op"))

    claimed = live_queue.claim_one()
    assert (claimed.id, claimed.payload, claimed.type) == (job_id, b"still here" * 10, "unknown")


@pytest.mark.parametrize("member", ["junk", "", "0000000000000001", "x" * 40, "0000000000000001" + "\u00e9" * 10])
def test_a_foreign_entry_among_the_ready_ones_is_quarantined(live_queue: LiveQueue, member: str) -> None:
    live_queue.raw.zadd(live_queue.key("ready"), {member: -1})
    job_id = live_queue.add()
    live_queue.foreign = 1

    assert [job.id for job in live_queue.claim(2)] == [job_id]

    [foreign] = live_queue.run(list_jobs(live_queue.name, JobState.DEAD)).items
    assert (foreign.type, foreign.reason) == ("unknown", "record_missing")


@pytest.mark.parametrize("state", ["running", "scheduled", "retrying"])
def test_a_foreign_member_of_a_timed_set_is_quarantined_when_its_time_comes(live_queue: LiveQueue, state: str) -> None:
    live_queue.raw.zadd(live_queue.key(state), {"junk": 1})
    live_queue.foreign = 1

    live_queue.sweep()

    assert live_queue.field("junk", "state") == "dead"
    assert live_queue.raw.zcard(live_queue.key(state)) == 0


def test_a_foreign_member_of_an_ended_set_goes_with_its_age(live_queue: LiveQueue) -> None:
    live_queue.add()
    for state in ("completed", "cancelled", "dead"):
        live_queue.raw.zadd(live_queue.key(state), {"junk": 1})
    live_queue.foreign = 3
    live_queue.run(configure_queue(live_queue.name, {"dead_keep_ms": 60_000}))

    assert live_queue.sweep().trimmed == 3


def test_a_second_entry_with_another_sequence_is_dropped_and_the_job_runs_once(live_queue: LiveQueue) -> None:
    job_id = live_queue.add()
    live_queue.raw.zadd(live_queue.key("ready"), {f"{0:016d}{job_id}": -5, f"{99:016d}{job_id}": 5})

    claimed = live_queue.claim(5)

    assert [job.id for job in claimed] == [job_id]
    assert live_queue.ready() == []
    assert (live_queue.count("dropped"), live_queue.count("quarantined")) == (2, 0)


@pytest.mark.parametrize("state", ["running", "scheduled", "retrying"])
def test_a_second_place_in_a_timed_set_is_dropped_when_its_time_comes(live_queue: LiveQueue, state: str) -> None:
    job_id = live_queue.add()
    live_queue.raw.zadd(live_queue.key(state), {job_id: 1})

    live_queue.sweep()

    assert live_queue.state(job_id) is JobState.READY
    assert live_queue.ready() == [job_id]
    assert live_queue.count("dropped") == 1


@pytest.mark.parametrize("state", ["completed", "cancelled", "dead"])
def test_a_second_place_in_an_ended_set_is_dropped_and_the_job_lives(live_queue: LiveQueue, state: str) -> None:
    job_id = live_queue.add(payload=b"alive")
    live_queue.raw.zadd(live_queue.key(state), {job_id: 1})
    live_queue.run(configure_queue(live_queue.name, {"dead_keep_ms": 60_000}))

    assert live_queue.sweep().trimmed == 0

    assert live_queue.count("dropped") == 1
    assert live_queue.claim_one().payload == b"alive"


def test_a_purge_drops_a_second_entry_and_leaves_the_job(live_queue: LiveQueue) -> None:
    live_queue.add()
    info = live_queue.run(get_queue(live_queue.name))
    later = live_queue.add()
    live_queue.raw.zadd(live_queue.key("ready"), {f"{0:016d}{later}": 5})

    removed = live_queue.run(purge_queue(live_queue.name, sequence=info.sequence, as_of_ms=info.as_of_ms)).removed

    assert removed == 1
    assert live_queue.ready() == [later]
    assert live_queue.count("dropped") == 1
