"""The transition table against what is written in architecture.md, and against what the real scripts do."""

import re
from collections.abc import Iterator
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path

import pytest

from leaseforge.core.transitions.actions.journal_setting import enable_journal
from leaseforge.features.journal.changes import read_changes
from leaseforge.model.limits import MIN_JOURNAL_ENTRIES
from tests.model.row_cases import RowCase
from tests.model.transition_table import TABLE, Event, Row, State
from tests.support.live_queue import LiveQueue

WITHOUT_ENTRY = {Event.PROMOTE, Event.CLAIM, Event.REPEAT_LAST_CLAIM, Event.RENEW, Event.TRIM}
"""A restored job is promoted and claimed again, and Postgres keeps ended jobs for longer than Redis."""
PAGE = Path("docs/internals/architecture.md").read_text("utf-8")


@pytest.fixture
def live_queue(redis_url: str) -> Iterator[LiveQueue]:
    """A queue in an empty database, whole when the test is over."""
    with LiveQueue(redis_url) as queue:
        yield queue
        queue.audit()


def arrows() -> set[tuple[str, str, str]]:
    """The table's arrows: event, from, to."""
    return {(str(row.event), str(row.source), str(row.target)) for row in TABLE if row.source is not row.target}


def test_no_two_rows_hold_of_one_event_in_one_state() -> None:
    seen = {(row.event, row.source, row.when) for row in TABLE}

    assert len(seen) == len(TABLE)
    for one in TABLE:
        for other in TABLE:
            if one is not other and (one.event, one.source) == (other.event, other.source):
                assert not one.when <= other.when, f"{one} and {other}"


def test_the_page_draws_the_arrows_of_the_table() -> None:
    drawn = set()
    for source, target, label in re.findall(r"^ +(\S+) --> (\S+): (.+)$", PAGE, re.MULTILINE):
        words = {word for word in re.findall(r"\w+", re.sub(r"\([^)]*\)", "", label)) if word in {*Event}}
        ends = tuple("gone" if end == "[*]" else end for end in (source, target))
        drawn |= {(word, *ends) for word in words}

    assert drawn == arrows()


@pytest.mark.parametrize("row", TABLE, ids=str)
def test_the_scripts_do_what_the_row_says(row: Row, live_queue: LiveQueue) -> None:
    case = RowCase(live_queue, row)
    before = case.facts()
    assert before.state is row.source

    with untouched(live_queue, row):
        answer = case.fire()

    assert answer == row.answer
    after = case.facts()
    assert after.state is row.target
    if State.GONE not in (row.source, row.target):
        case.check(before, after)


@pytest.mark.parametrize("row", [row for row in TABLE if row.changes], ids=str)
def test_the_journal_names_the_job_of_every_row_that_must_reach_postgres(row: Row, live_queue: LiveQueue) -> None:
    live_queue.add(delay_ms=60_000)
    live_queue.run(enable_journal(max_entries=MIN_JOURNAL_ENTRIES, when_full="refuse"))
    case = RowCase(live_queue, row)
    cursor = live_queue.run(read_changes(live_queue.name, "")).cursor

    case.fire()

    named = case.job_id in live_queue.run(read_changes(live_queue.name, cursor)).ids
    assert named == (row.event not in WITHOUT_ENTRY)


def untouched(live_queue: LiveQueue, row: Row) -> AbstractContextManager[None]:
    """Fails if anything at all changes, for a row that is to do nothing; a refused token alone is counted."""
    if row.changes or row.event is Event.RECOVER or (row.event is Event.PROGRESS and row.answer != "fenced"):
        return nullcontext()
    return live_queue.unchanged(fenced=1) if row.answer == "fenced" else live_queue.unchanged()
