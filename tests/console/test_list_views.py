from dataclasses import replace
from typing import Any

from leaseforge.jobs import JobState
from leaseforge.queries.jobs import Page
from leaseforge.statistics.history import Rate
from leaseforge.workers.model import WorkerState
from leaseforge_console.views import queue, queues, workers
from tests.console import sample


def test_jobs_claimed_ahead_do_not_count_as_running() -> None:
    full = sample.worker("mail", "bills", running_count=16, running_by_queue={"mail": 12, "bills": 4})
    snapshot = sample.snapshot(
        sample.queue("mail", running=400),
        sample.queue("bills", running=396),
        sample.queue("reports", running=3),
        full,
        sample.worker("reports", id="idle"),
    )

    rows = {row.name: row for row in queues.build(snapshot).rows}

    assert {name: row.running for name, row in rows.items()} == {"mail": 12, "bills": 4, "reports": 3}
    assert snapshot.total(JobState.RUNNING) == 19
    assert [queue.size for queue in snapshot.queues] == [396, 400, 3]


def test_slots_that_became_free_since_the_last_report_run_other_claimed_jobs() -> None:
    worker = sample.worker("a", "b", "c", running_count=16, running_by_queue={"a": 16})
    snapshot = sample.snapshot(
        *(sample.queue(name, running=count) for name, count in (("a", 3), ("b", 9), ("c", 9))), worker
    )

    assert [queue.counts[JobState.RUNNING] for queue in snapshot.queues] == [3, 9, 4]
    assert [queue.claimed_ahead for queue in snapshot.queues] == [0, 0, 5]


def test_the_list_of_running_jobs_says_how_many_were_claimed_ahead() -> None:
    full = sample.worker("mail", running_count=16, running_by_queue={"mail": 16})
    snapshot = sample.snapshot(sample.queue("mail", running=400), full)
    reading = queue.Reading(Page((), 400, 0, 50), sample.throughput(), Rate(0, 0))

    page = queue.build("mail", JobState.RUNNING, reading, snapshot)

    assert page.order == "lease that ends first, with 384 claimed ahead that wait for a slot"
    assert next(tab.count for tab in page.tabs if tab.current) == 16


def test_a_queue_row_knows_slots_and_misses_workers() -> None:
    snapshot = sample.snapshot(
        sample.queue("mail", ready=1),
        sample.queue("media", ready=1),
        sample.worker("mail"),
        sample.worker("mail", id="2"),
    )

    rows = {row.name: row for row in queues.build(snapshot).rows}

    assert (rows["mail"].slots, rows["mail"].unserved) == (32, False)
    assert (rows["media"].slots, rows["media"].unserved) == (0, True)


def test_the_purge_form_freezes_what_is_shown_and_asks_for_a_word_above_a_thousand() -> None:
    small, large = (queues.purge_form(sample.queue(ready=count), "key") for count in (1000, 1001))

    assert (small.frozen.count, small.frozen.sequence, small.word) == (1000, 77, None)
    assert large.word == "purge"


def test_the_word_is_checked_against_the_count_that_was_shown() -> None:
    def is_refused(count: int, word: str) -> bool:
        sent = queues.PurgeSent(sequence=1, as_of_ms=1, count=count, seal="", word=word)
        return queues.problem_of(sent.frozen("q"), sent, "key") is not None

    assert is_refused(1001, "")
    assert is_refused(1001, "no")
    assert not is_refused(1001, " Purge ")
    assert not is_refused(1000, "")


def test_a_confirmation_counts_only_for_the_set_and_the_session_it_was_shown_to() -> None:
    form = queues.purge_form(sample.queue("q", ready=3), "session one")
    sent = queues.PurgeSent(form.frozen.sequence, form.frozen.as_of_ms, form.frozen.count, form.seal)

    assert queues.is_as_shown(sent.frozen("q"), sent, "session one")
    assert not queues.is_as_shown(sent.frozen("q"), sent, "session two")
    assert not queues.is_as_shown(sent.frozen("other"), sent, "session one")
    larger = replace(sent, sequence=sent.sequence + 1)
    assert not queues.is_as_shown(larger.frozen("q"), larger, "session one")


def test_a_queue_opens_on_the_first_state_that_holds_something() -> None:
    def first(**counts: Any) -> JobState:
        return queue.first_state(queues.row(sample.queue("q", paused=False, **counts), sample.snapshot()))

    assert first(ready=1, dead=1) is JobState.READY
    assert first(dead=3, completed=5) is JobState.DEAD
    assert first() is JobState.COMPLETED


def test_pages_of_a_list_know_where_they_are() -> None:
    snapshot = sample.snapshot(sample.queue("billing", dead=120))
    jobs = tuple(sample.job(JobState.DEAD, id=f"id-{number}") for number in range(50))

    reading = queue.Reading(Page(jobs, 120, 50, 50), sample.throughput(), Rate(0, 0))
    page = queue.build("billing", JobState.DEAD, reading, snapshot)

    assert page.pages.text == "51\N{EN DASH}100 of 120 jobs"
    assert page.pages.previous == "/queues/billing?state=dead"
    assert page.pages.next == "/queues/billing?state=dead&offset=100"


def test_lost_workers_come_first() -> None:
    snapshot = sample.snapshot(
        sample.queue(), sample.worker(id="fine", host="a"), sample.worker(id="gone", host="b", state=WorkerState.LOST)
    )

    assert [row.id for row in workers.build(snapshot).rows] == ["gone", "fine"]


def test_a_queue_tells_when_it_would_be_drained() -> None:
    def drained(rate: Rate, **fields: Any) -> tuple[str, str]:
        info = sample.queue("q", **fields)
        reading = queue.Reading(Page((), 0, 0, 50), sample.throughput(), rate)
        page = queue.build("q", JobState.READY, reading, sample.snapshot(info, sample.worker("q")))
        return page.figures[-1].value, page.figures[-1].note

    assert drained(Rate(1, 3), ready=120) == ("~1 min", "at the present rates")
    assert drained(Rate(3, 1), ready=120) == ("\N{EN DASH}", "it grows by 2.0/s")
    assert drained(Rate(1, 1), ready=120)[1] == "as much comes as goes"
    assert drained(Rate(1, 3), ready=0)[1] == "nothing waits"
    assert drained(Rate(1, 3), ready=9, paused=True)[1] == "it is paused"
