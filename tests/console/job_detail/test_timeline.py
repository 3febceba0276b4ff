"""The one timeline of a job: its axis, its children and relatives, and the Retry that it leads to."""

import re
from dataclasses import replace

import pytest

from leaseforge.core.transitions.actions.jobs import DeleteOptions, delete_job, retry_job
from leaseforge.core.transitions.claim.leases import log_call
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.core.transitions.steps.calls import review_signal_call, signal_job
from leaseforge.features.search.family import FamilyMember
from leaseforge.model.states import JobState
from leaseforge.model.steps import StepError, StepKind
from leaseforge_console.job_detail.history import Event, list_events
from leaseforge_console.job_detail.relatives import choose_relatives
from leaseforge_console.job_detail.timeline import Row, build_timeline, mark_gaps, place_bars
from leaseforge_worker.jobs.buffers import ProgressBuffer
from tests.console.browsing import words
from tests.console.sample import NOW, ago, attempt, job
from tests.support.live_queue import LiveQueue
from tests.support.steps import finish_part, save, start, start_children, steps_of, suspend


@pytest.fixture
def queue(redis_url):
    with LiveQueue(redis_url) as opened:
        yield opened


def row(start_s, end_s, *, is_wait=False):
    return Row("", "", "", ago(-start_s), ago(-end_s), is_wait)


def test_a_long_wait_is_cut_but_stays_longer_than_any_work():
    rows = [row(0, 2), row(1, 2), Row("", "no bar"), row(2, 482, is_wait=True), row(482, 484)]

    bars = [bar and (round(bar.start * 7), round(bar.end * 7), bar.is_cut) for bar in place_bars(rows)]

    assert bars == [(0, 2, False), (1, 2, False), None, (2, 5, True), (5, 7, False)]
    assert place_bars([row(0, 0), row(0, 0)])[0].end == 0


def test_a_quick_map_is_not_cut_and_is_shorter_than_a_long_wait():
    children = [row(start / 100, start / 100 + 0.002) for start in range(1, 30, 3)]

    quick, *_, long = place_bars([row(0, 0.303, is_wait=True), *children, row(0.303, 67, is_wait=True)])

    assert (quick.is_cut, long.is_cut) == (False, True)
    assert quick.end - quick.start < long.end - long.start


@pytest.mark.parametrize(
    ("rows", "ticks"),
    [
        ([row(0, 2), row(2, 4, is_wait=True)], ["0", "1.0 s", "2.0 s", "3.0 s", "4.0 s"]),
        ([row(0, 2), row(2, 67, is_wait=True)], []),
        ([row(0, 2), row(60, 62)], []),
        ([row(0, 0.01), row(0.5, 0.51)], []),
    ],
)
def test_the_axis_has_a_scale_only_if_it_holds(rows, ticks):
    bars, any_job = place_bars(rows), job()
    timeline = build_timeline(any_job, [Event(NOW, "waiting", "Created")], [], None, NOW, None)

    assert replace(timeline, rows=list(zip(mark_gaps(rows, bars), bars, strict=True))).ticks == ticks


def test_idle_time_is_marked_before_the_manual_retry_that_ends_it():
    retried = Row("retrying", "Retried manually", event=Event(None, "retrying", "Retried manually"))
    rows = [row(0, 8), row(1, 2), row(8.5, 9), row(11, 12), retried, row(1032, 1033), row(1033, 2000, is_wait=True)]

    gaps = [each.gap and each.gap.seconds for each in mark_gaps(rows, place_bars(rows))]

    assert gaps == [None, None, None, None, 1020, None, None]


@pytest.mark.parametrize(
    ("first", "parts", "titles"),
    [
        (40, 41, ["Parts 1 to 39", "Part 40 finished", "Part 41: Attempt", "Part 41 finished", "Part 42: Completed"]),
        (1, 0, ["Part 1 finished", "Part 2: Attempt", "Part 2 finished", "Part 3: Completed"]),
        (40, 0, ["Earlier parts", "Finished a part", "Attempt", "Finished a part", "Latest part: Completed"]),
    ],
    ids=["counted", "older worker, whole history", "older worker, history cut"],
)
def test_parts_have_numbers_if_these_are_known(first, parts, titles):
    outcomes = enumerate(("continued", "failed", "continued"), first)
    history = tuple(attempt(number, outcome, began_s=9, ended_s=8) for number, outcome in outcomes)
    ended = job(JobState.COMPLETED, history=history, parts=parts, started_at=ago(2), finished_at=ago(1))

    _, *events = list_events(ended, (), NOW)

    assert [re.sub("( 1)? failed.*| after.*", "", event.title) for event in events] == titles


async def test_the_page_names_idle_time(viewer, queue):
    running = start(queue)
    finish_part(queue, running)
    queue.make_due(running.id)
    queue.claim_one()
    queue.raw.hincrby(queue.record_key(running.id), "started_at", 17 * 60_000)

    text = await viewer.text(f"/console/jobs/{running.id}")
    assert re.search("Not to scale: waits are drawn shorter.* Idle for 17 min.* Part 2: Running", text)


@pytest.mark.parametrize(("kind", "button"), [(StepKind.APPROVAL, "Approve…"), (StepKind.SIGNAL, "Send signal…")])
async def test_a_wait_for_an_answer_comes_before_the_timeline(operator, queue, kind, button):
    waiting = start(queue)
    suspend(queue, waiting, kind)

    top, _, timeline = (await operator.text(f"/console/jobs/{waiting.id}")).partition("Timeline")

    assert (button in top, button in timeline) == (True, False)


def test_a_large_family_keeps_the_parent_and_the_failed_jobs():
    jobs = [replace(job(JobState.COMPLETED), id=str(number)) for number in range(99)]
    jobs.append(replace(jobs[0], id="failed", state=JobState.DEAD))
    members = [FamilyMember(each.id, "mail", "send", min(number, 1), each, 0) for number, each in enumerate(jobs)]

    relatives = choose_relatives(jobs[70], members, ())

    assert [member.id for member in relatives.ancestors] == ["0"]
    assert (len(relatives.others), relatives.others[-1].id, relatives.hidden) == (40, "failed", 58)


def fail_by_child(queue):
    """Returns the ids of a dead parent and of its second child, which has made it fail."""
    failure = {"max_attempts": 1, "error_kind": "OSError", "error_message": "no paper"}
    parent = start(queue, type="order")
    _, dead = start_children(queue, parent, [queue.name] * 2)
    queue.settle(queue.claim_one(), Outcome.COMPLETE)
    queue.settle(queue.claim_one(), Outcome.FAIL, **failure)
    queue.make_due(parent.id)
    queue.settle(queue.claim_one(), Outcome.FAIL, permanent="step_failed", **failure)
    return parent.id, dead


async def test_children_stand_once_under_their_step_and_lead_to_the_retry_of_the_parent(operator, queue):
    parent, dead = fail_by_child(queue)

    page, child_page = await operator.get(f"/console/jobs/{parent}"), await operator.get(f"/console/jobs/{dead}")

    order = [
        "Created",
        "1 of 2 jobs completed, 1 dead",
        "Child 2 of 2 · Dead: OSError",
        "Child 1 of 2",
        "Attempt 1",
    ]
    places = [words(page.text).index(text) for text in order]
    assert (places, page.text.count(f"/jobs/{dead}")) == (sorted(places), 1)
    assert "Retry with its parent…" in child_page.text
    assert f'href="/console/jobs/{parent}/retry"' in child_page.text


async def test_an_erased_child_keeps_its_row_with_its_error(operator, queue):
    parent, dead = fail_by_child(queue)
    queue.run(delete_job(dead, options=DeleteOptions(erase=True)))

    assert "Child 2 of 2 OSError: no paper" in await operator.text(f"/console/jobs/{parent}")


async def test_a_child_that_was_retried_by_itself_counts_as_completed(operator, queue):
    parent, dead = fail_by_child(queue)
    queue.run(retry_job(dead, action_id="one"))
    queue.settle(queue.claim_one(), Outcome.COMPLETE)

    text = await operator.text(f"/console/jobs/{parent}")

    assert "2 of 2 jobs completed, 1 of them after a failure" in text


async def test_a_signal_of_the_wrong_type_fails_its_step_and_can_be_corrected(operator, queue):
    waiting = start(queue)
    suspend(queue, waiting, StepKind.SIGNAL, "courier", value_type="str")
    queue.run(signal_job(waiting.id, "courier", b"12345"))
    queue.make_due(waiting.id)
    attempt = queue.claim_one()
    queue.run(review_signal_call(queue.name, attempt.id, attempt.token, "courier", b"12345", "Expected `str`"))
    queue.settle(attempt, Outcome.FAIL, permanent="bad_step")
    page = f"/console/jobs/{waiting.id}"
    before = await operator.text(page)

    after = words((await operator.submit(f"{page}/steps/1/signal", value="DHL-1")).text)

    assert ("does not fit str: Expected `str`" in before, "Correct the signal…" in before) == (True, True)
    assert ("Retry the job to continue" in after, "Correct the signal…" in after) == (True, False)
    assert steps_of(queue, waiting.id)["courier"].value == b'"DHL-1"'


async def test_lines_that_the_worker_dropped_are_counted_after_their_notice_is_trimmed(operator, queue):
    running, buffer = start(queue), ProgressBuffer()
    for count in (250, 1):
        for _ in range(count):
            buffer.add_log_line("row")
        update = buffer.next_update()
        queue.run(log_call(queue.name, running.id, running.token, first=update.first, lines=update.lines))
        buffer.confirm_update()

    assert "Log, 200 lines, 52 earlier lines dropped" in await operator.text(f"/console/jobs/{running.id}")


@pytest.mark.parametrize(("steps", "summaries"), [(7, []), (8, ["6 finished steps"])])
async def test_a_run_of_finished_steps_collapses_in_place(operator, queue, steps, summaries):
    running = start(queue)
    for number in range(steps):
        save(queue, running, f"page {number}")

    page = (await operator.get(f"/console/jobs/{running.id}")).text

    assert re.findall(r"\d+ finished steps", page) == summaries
    assert page.count('id="step-') == steps


async def test_steps_that_do_not_collapse_have_pages_and_the_newest_come_first(operator, queue):
    running = start(queue)
    for number in range(80):
        save(queue, running, f"page {number}", StepError("OSError", "down") if number < 60 else b"1")

    page = (await operator.get(f"/console/jobs/{running.id}")).text

    assert page.count('id="step-') == 50
    assert "13 to 80 of 80 steps" in page
    assert '?steps=61">18 finished steps' in page


async def test_a_job_without_steps_collapses_repeated_errors_and_shows_a_new_one(operator, queue):
    job_id = queue.add()
    for message in [*["down"] * 7, "refused"]:
        queue.settle(queue.claim_one(), Outcome.FAIL, delay_ms=60_000, error_kind="OSError", error_message=message)
        queue.make_due(job_id)

    page = (await operator.get(f"/console/jobs/{job_id}")).text

    assert "4 attempts with the same error" in page
    assert "OSError: refused" in page.partition('<details id="run-')[2].partition("</ol>")[2]


async def test_an_earlier_part_with_waits_has_no_duration_and_no_false_follow_ups(viewer, queue):
    parent = start(queue)
    start_children(queue, parent, [queue.name])
    queue.settle(queue.claim_one(), Outcome.COMPLETE)
    for _ in range(2):
        queue.make_due(parent.id)
        finish_part(queue, queue.claim_one())
    queue.make_due(parent.id)
    suspend(queue, queue.claim_one(), StepKind.APPROVAL, "review")

    text = (await viewer.text(f"/console/jobs/{parent.id}")).partition("Timeline")[2]

    assert re.findall(r"Part (\d) finished( after)?", text) == [("1", ""), ("2", " after")]
    assert re.search("review .* Related jobs child .*Related · Completed", text)
    assert "Follow-up ·" not in text
