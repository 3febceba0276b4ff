"""The journal's stream: which jobs it names, what a reader gets, and what happens when it is full."""

import pytest

from leaseforge.core.queries.journal import read_journal_call
from leaseforge.core.transitions.actions.journal_setting import disable_journal, enable_journal
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.journal.changes import (
    journal_state,
    list_unfinished_ids,
    read_changes,
    read_records,
    trim_changes,
)
from leaseforge.model.errors import BadInput, JournalFull
from leaseforge.model.limits import MIN_JOURNAL_ENTRIES
from leaseforge.model.validation import new_job
from tests.support.live_queue import LiveQueue

pytestmark = pytest.mark.slow


def fill_stream(live_queue: LiveQueue, entries: int = MIN_JOURNAL_ENTRIES) -> None:
    """Adds entries that name no job."""
    pipeline = live_queue.raw.pipeline(transaction=False)
    for _ in range(entries):
        pipeline.xadd(live_queue.key("changes"), {"ids": ""})
    pipeline.execute()


def test_nothing_is_written_while_the_journal_is_off(live_queue: LiveQueue) -> None:
    live_queue.add()

    changes = live_queue.run(read_changes(live_queue.name, ""))

    assert (changes.ids, changes.cursor, changes.has_gap) == ((), "", False)
    assert not live_queue.raw.exists(live_queue.key("changes"))
    assert not live_queue.run(journal_state()).is_on


def test_a_reader_gets_each_changed_job_once_and_continues_after_its_cursor(journal: LiveQueue) -> None:
    first, second = journal.add(), journal.add()
    journal.settle(journal.claim_one(), Outcome.COMPLETE)

    changes = journal.run(read_changes(journal.name, ""))
    third = journal.add()
    later = journal.run(read_changes(journal.name, changes.cursor))

    assert (changes.ids, changes.has_gap, changes.has_lost_data) == ((first, second), True, False)
    assert (later.ids, later.has_gap, later.waiting) == ((third,), False, 0)
    assert journal.run(read_changes(journal.name, later.cursor)).ids == ()


def test_a_reader_gets_pages(journal: LiveQueue) -> None:
    start = journal.run(read_changes(journal.name, "")).cursor
    ids = [job_id for _ in range(60) for job_id in journal.add_many(2)]

    first = journal.run(read_changes(journal.name, start, limit=100))
    second = journal.run(read_changes(journal.name, first.cursor))

    assert (len(first.ids), first.waiting, second.waiting) == (100, 10, 0)
    assert first.ids + second.ids == tuple(ids)


def test_a_new_queue_uses_the_journal_from_its_first_job_on(journal: LiveQueue) -> None:
    with LiveQueue(journal.url, "newer") as newer:
        newer.add()
        second = newer.add()

        assert second in newer.run(read_changes(newer.name, "")).ids


def test_trimming_keeps_the_last_copied_entry_and_records_it_for_producers(journal: LiveQueue) -> None:
    journal.add()
    last = journal.run(read_journal_call(journal.name)).last
    assert not journal.run(read_journal_call(journal.name)).has_copied(last)

    journal.run(trim_changes(journal.name, last))

    state = journal.run(read_journal_call(journal.name))
    assert (state.has_copied(last), state.waiting) == (True, 0)
    assert not journal.run(read_changes(journal.name, last)).has_gap
    journal.add()
    assert journal.run(journal_state()).queues[0].waiting == 1


def test_a_full_stream_refuses_new_jobs_but_no_ends(journal: LiveQueue) -> None:
    first = journal.add()
    claimed = journal.claim_one()
    fill_stream(journal)

    with journal.unchanged(), pytest.raises(JournalFull, match="Postgres has not taken changes"):
        journal.add()
    follow_up = new_job("next", queue=journal.name)
    journal.settle(claimed, Outcome.COMPLETE, follow_ups=(follow_up,))

    assert journal.state(first) == "completed"
    assert journal.state(follow_up.id) == "ready"


def test_a_full_stream_drops_its_oldest_entries_if_new_jobs_are_accepted(journal: LiveQueue) -> None:
    journal.run(enable_journal(max_entries=MIN_JOURNAL_ENTRIES, when_full="accept"))
    cursor = journal.run(read_changes(journal.name, "")).cursor
    fill_stream(journal, 2 * MIN_JOURNAL_ENTRIES)

    added = journal.add()
    changes = journal.run(read_changes(journal.name, cursor, limit=100_000))

    assert journal.raw.xlen(journal.key("changes")) < 2 * MIN_JOURNAL_ENTRIES
    assert (changes.ids, changes.has_gap, changes.has_lost_data) == ((added,), True, False)


def test_a_reader_learns_that_the_journal_was_off_meanwhile(journal: LiveQueue) -> None:
    cursor = journal.run(read_changes(journal.name, "")).cursor

    journal.run(disable_journal())
    journal.add()
    journal.run(enable_journal(max_entries=MIN_JOURNAL_ENTRIES, when_full="refuse"))

    changes = journal.run(read_changes(journal.name, cursor))
    assert (changes.has_gap, changes.has_lost_data) == (True, False)
    assert not journal.run(read_changes(journal.name, changes.cursor)).has_gap


def test_a_reader_learns_that_redis_has_lost_its_latest_data(journal: LiveQueue) -> None:
    journal.add()
    before = journal.raw.dump(journal.key("changes"))
    journal.add()
    cursor = journal.run(read_changes(journal.name, "")).cursor
    journal.raw.restore(journal.key("changes"), 0, before, replace=True)

    changes = journal.run(read_changes(journal.name, cursor))

    assert (changes.has_gap, changes.has_lost_data) == (True, True)


def test_records_hold_all_that_a_copy_needs(journal: LiveQueue) -> None:
    done = journal.add(payload=b'{"a":1}')
    journal.settle(journal.claim_one(), Outcome.COMPLETE, result=b"out")
    later = journal.add(delay_ms=60_000)
    gone = "00000000-0000-4000-8000-000000000001"

    ended, missing, scheduled = journal.run(read_records(journal.name, [done, gone, later]))

    assert missing is None
    assert ended is not None
    assert (ended.fields["state"], ended.payload, ended.result) == (b"completed", b'{"a":1}', b"out")
    assert scheduled is not None
    assert scheduled.fields["due_at"] == scheduled.fields["scheduled_at"]


def test_a_record_with_any_bytes_is_copied_as_it_is(journal: LiveQueue) -> None:
    job_id = journal.add()
    values = {"short": b"\xff\x00", "longer": b"\xfe" * 100, "long": b"\xfd" * 1000, "longest": b"\xfc" * 70_000}
    journal.raw.hset(journal.record_key(job_id), mapping=values)

    [record] = journal.run(read_records(journal.name, [job_id]))

    assert record is not None
    assert {name: record.fields[name] for name in values} == values


def test_records_come_in_replies_of_limited_size(journal: LiveQueue) -> None:
    ids = [journal.add(payload=b"x" * 1_000_000) for _ in range(7)]

    assert len(journal.run(read_records(journal.name, ids))) == 5


def test_all_unfinished_jobs_are_listed_in_pages(journal: LiveQueue) -> None:
    ids = [*journal.add_many(1000), *journal.add_many(1000), *journal.add_many(300, delay_ms=60_000)]
    journal.claim(150)
    ended = journal.add(priority=5)
    journal.settle(journal.claim_one(), Outcome.COMPLETE)

    listed, cursor, pages = set[str](), "", 0
    while pages == 0 or cursor:
        found, cursor = journal.run(list_unfinished_ids(journal.name, cursor))
        listed |= {*found}
        pages += 1

    assert set(ids) <= listed
    assert ended not in listed
    assert pages > 4


@pytest.mark.parametrize(("max_entries", "when_full"), [(0, "refuse"), (10**9, "accept"), (5000, "drop")])
def test_bad_settings_change_nothing(live_queue: LiveQueue, max_entries: int, when_full: str) -> None:
    with pytest.raises(BadInput, match="must be"):
        live_queue.run(enable_journal(max_entries=max_entries, when_full=when_full))

    assert live_queue.run(journal_state()).when_full == ""
