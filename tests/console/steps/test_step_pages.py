"""The steps on a job's page, the answers to a wait, and waiting jobs on other pages."""

import re
import time

import pytest

from leaseforge.core.transitions.actions.jobs import cancel_job, delete_job, requeue_job
from leaseforge.core.transitions.outbox.follow_ups import advance_children_call
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.core.transitions.steps.calls import decide_step, skip_step
from leaseforge.model.steps import MAX_STEPS, StepError, StepKind
from tests.console.browsing import words
from tests.support import eventually
from tests.support.live_queue import LiveQueue
from tests.support.steps import pass_deadline, save, stage, start, start_children, steps_of, suspend

MARKUP = "<i>x</i>"


@pytest.fixture
def queue(redis_url):
    with LiveQueue(redis_url) as opened:
        yield opened


def waiting(queue, kind, name="wait", **wait):
    """The id and the page of a job that has finished step 1 and waits at step 2."""
    job = start(queue)
    save(queue, job, "charge", b'{"receipt": "r-17", "api_key": "hunter2"}')
    suspend(queue, job, kind, name, **wait)
    return job.id, f"/console/jobs/{job.id}"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "label", "answers"),
    [
        (StepKind.APPROVAL, "Waits for approval", "Approve… Reject…"),
        (StepKind.SIGNAL, "Waits for a signal", "Send signal… Skip…"),
        (StepKind.SLEEP, "Sleeps until", "Skip…"),
    ],
)
async def test_a_wait_is_named_everywhere_and_its_answers_replace_run_now(
    operator, viewer, queue, kind, label, answers
):
    job_id, page = waiting(queue, kind)

    for path in (page, f"{page}/panel", "/console/jobs", "/console/delayed"):
        assert label in await operator.text(path), path
    text = await operator.text(page)
    assert (answers in text, "Run now" in text, "Move…" in text) == (True, False, False)
    assert "…" not in (await viewer.text(page)).partition("Timeline")[2].partition("Payload")[0]
    assert text.count(label) == 1
    assert "1 job waits at a step" in await operator.text(f"/console/queues/{queue.name}")
    assert ("1 job waits for approval" in await operator.text("/console")) is (kind is StepKind.APPROVAL)
    assert job_id in (await viewer.get(f"/console/waits?kind={kind}&q=type:work")).text


async def test_names_questions_and_reasons_stay_text(admin, queue):
    job_id, page = waiting(queue, StepKind.APPROVAL, f"name {MARKUP}", question=f"question {MARKUP}\u202e")
    paths = [page, f"{page}/steps/2", f"{page}/steps/2/decision", "/console/waits", "/console/delayed"]
    pages = [(await admin.get(path)).text for path in paths]
    decided = await admin.submit(f"{page}/steps/2/decision?approved=false", reason=f"reason {MARKUP}")
    queue.run(cancel_job(job_id, action_id="one"))
    pages += [decided.text, *[(await admin.get(path)).text for path in (f"{page}/steps/2/retry", "/console/audit")]]

    for text in pages:
        assert (f"name {MARKUP}" in words(text), MARKUP in text, "\u202e" in text) == (True, False, False)
    assert f"Rejected by admin: reason {MARKUP}" in words(decided.text)
    assert f"rejected job {job_id[:8]}… of work in line at step “name {MARKUP}”" in words(pages[-1])


async def test_a_late_decision_changes_nothing_and_says_so(operator, queue):
    job_id, page = waiting(queue, StepKind.APPROVAL)
    await operator.get(f"{page}/steps/2/decision")
    queue.run(decide_step(job_id, 2, approved=False, by="anna"))

    await operator.post(f"{page}/steps/2/decision", approved="true")

    assert "already has another answer" in await operator.text(page)
    assert "no longer waits at this step. Rejected by anna" in await operator.text(f"{page}/steps/2/decision")


async def test_a_signal_that_is_not_json_stays_in_its_dialog(operator, queue):
    job_id, page = waiting(queue, StepKind.SIGNAL)

    for typed, error in (("{parcel", "line 1, column 2"), (f'"{"x" * 262_144}"', "at most 262,144 bytes")):
        refused = await operator.submit(f"{page}/steps/2/signal", value=typed)
        assert (refused.status_code, error in refused.text, typed in words(refused.text)) == (422, True, True)
    sent = await operator.submit(f"{page}/steps/2/signal", value=' {"parcel": 7}\r\n')

    assert "Signal received" in words(sent.text)
    assert steps_of(queue, job_id)["wait"].value == b'{"parcel": 7}'


@pytest.mark.parametrize(
    ("end", "note"),
    [
        (lambda queue, job_id: queue.run(skip_step(job_id, 2)), "Skipped by an operator"),
        (lambda queue, job_id: queue.run(cancel_job(job_id, action_id="one")), "The job is cancelled"),
        (lambda queue, job_id: queue.run(delete_job(job_id)), "The job is deleted"),
        (pass_deadline, "The wait is over"),
    ],
    ids=["skipped", "cancelled", "deleted", "due"],
)
async def test_a_wait_that_is_over_offers_no_answer(operator, queue, end, note):
    job_id, page = waiting(queue, StepKind.APPROVAL)
    end(queue, job_id)

    text = await operator.text(page)

    assert (note in text, "Approve…" in text) == (True, False)
    assert ("No job waits" in await operator.text("/console/waits?kind=approval")) is (end is not pass_deadline)


async def test_rescheduling_says_that_it_holds_a_job_beyond_its_wait(operator, queue):
    job = start(queue)
    suspend(queue, job, StepKind.SIGNAL)

    assert "even if its wait ends earlier" in await operator.text(f"/console/jobs/{job.id}/reschedule")


async def test_a_step_that_the_task_no_longer_reaches_is_marked(operator, queue):
    job = start(queue)
    for name in ("old name", "new name"):
        save(queue, job, name)
    queue.settle(job, Outcome.COMPLETE, unused_steps=(1,))

    text = await operator.text(f"/console/jobs/{job.id}")

    assert ("old name unused" in text, "new name unused" in text) == (True, False)


async def test_a_value_is_shown_downloaded_and_revealed_like_a_result(admin, viewer, queue):
    _, page = waiting(queue, StepKind.SLEEP)

    for path in (f"{page}/steps/1", f"{page}/result?step=1"):
        text = (await admin.get(path)).text
        assert ("r-17" in text, "hunter2" in text) == (True, False)
        assert "r-17" not in (await viewer.get(path)).text
    revealed = await admin.submit(f"{page}/reveal?step=1", f"{page}/reveal?step=1", reason="ticket")

    assert "hunter2" in revealed.text


async def test_children_are_counted_and_linked_with_failures_first(operator, queue):
    parent = start(queue)
    completed, dead, _ = start_children(queue, parent, [queue.name] * 3)
    queue.settle(queue.claim_one(), Outcome.COMPLETE)
    queue.settle(queue.claim_one(), Outcome.FAIL, max_attempts=1, error_kind="OSError", error_message="no paper")

    dialog = (await operator.get(f"/console/jobs/{parent.id}/steps/1")).text

    assert "1 of 3 jobs completed, 1 dead" in await operator.text(f"/console/jobs/{parent.id}")
    assert dialog.index(f"/jobs/{dead}") < dialog.index("OSError: no paper") < dialog.index(f"/jobs/{completed}")


async def test_a_retry_from_a_step_lists_what_runs_again(operator, queue):
    job = start(queue, payload={"order": 7})
    for name, result in (("charge", b"1"), ("pack", b"2"), ("ship", StepError("OSError", "no courier"))):
        save(queue, job, name, result)
    queue.settle(job, Outcome.FAIL, permanent="step_failed")
    page = f"/console/jobs/{job.id}"
    assert "A step failed, and the task did not handle it" in await operator.text(page)
    assert "Finished steps stay" in await operator.text(f"{page}/edit")
    assert "2 steps run again pack ship" in await operator.text(f"{page}/steps/2/retry")

    await operator.submit(f"{page}/steps/2/retry", f"{page}/retry")

    assert list(steps_of(queue, job.id)) == ["charge"]
    assert "state is now waiting" in await operator.text(f"{page}/steps/1/retry")


async def test_history_numbers_the_failures_of_each_step_from_one(operator, queue):
    job = start(queue)
    suspend(queue, job, StepKind.SLEEP, duration_ms=0)
    for step in ("", "", "charge"):
        queue.make_due(job.id)
        job = queue.claim_one()
        if step:
            claimed_at = time.time()
            await eventually(lambda claimed_at=claimed_at: time.time() > claimed_at + 0.001)  # times have whole ms
            save(queue, job, step)
        queue.settle(job, Outcome.FAIL, max_attempts=5, delay_ms=3_600_000, error_kind="OSError", error_message="down")

    text = await operator.text(f"/console/jobs/{job.id}")

    assert (text.count("Attempt 1 "), text.count("Attempt 2 "), "Earlier attempts" in text) == (2, 1, False)
    assert text.index("Attempt 2 ") < text.index(" charge ") < text.rindex("Attempt 1 ") < text.index("Next attempt")


@pytest.mark.slow
async def test_a_thousand_steps_collapse_to_a_link_that_opens_their_pages(operator, queue):
    job = start(queue)
    for number in range(1, MAX_STEPS + 1):
        save(queue, job, f"page-{number}.")
    page = f"/console/jobs/{job.id}"

    newest, first = await operator.get(page), await operator.text(f"{page}?steps=0")

    assert '?steps=1">998 finished steps' in newest.text
    assert newest.text.count('id="step-') == 2
    assert "1 to 50 of 1,000 steps" in first
    assert "finished steps" not in first
    assert words(newest.text).index("page-1000.") < words(newest.text).index("Running for")
    assert ("page-50." in first, "page-51." in first) == (True, False)


@pytest.mark.parametrize(
    ("kind", "is_timeout"), [(StepKind.APPROVAL, True), (StepKind.SIGNAL, True), (StepKind.SLEEP, False)]
)
async def test_delayed_shows_the_deadline_of_a_wait_as_a_timeout(viewer, queue, kind, is_timeout):
    waiting(queue, kind)

    page = (await viewer.get("/console/delayed")).text

    assert ("Times out" in words(page), 'data-label="Due"' in page) == (is_timeout, not is_timeout)


@pytest.mark.parametrize(("count", "text"), [(10, None), (11, "1 more job"), (15, "5 more jobs")])
async def test_a_linked_row_counts_the_children_that_the_timeline_leaves_out(viewer, queue, count, text):
    job = start(queue)
    start_children(queue, job, [queue.name] * count)
    page = f"/console/jobs/{job.id}"

    links = re.findall(r'href="([^"]+)"[^>]*>(\d+ more jobs?)', (await viewer.get(page)).text)

    assert links == ([(f"{page}/steps/1", text)] if text else [])
    assert f"{count} child jobs" in await viewer.text(f"{page}/steps/1")


@pytest.mark.slow
async def test_step_of_a_large_map_lists_its_failed_child_first_and_links_to_the_rest(viewer, queue):
    job = start(queue)
    wait = stage(queue, job, queue, 201)
    queue.settle(job, Outcome.SUSPEND, wait=wait)
    while queue.run(advance_children_call(queue.name)):
        pass
    queue.run(cancel_job(wait.children[-1].id, action_id="op"))

    page = (await viewer.get(f"/console/jobs/{job.id}/steps/1")).text

    listed = re.findall(r'class="row mono" href="/console/jobs/([^"]+)"', page)
    assert listed == [child.id for child in (wait.children[-1], *wait.children[:199])]
    assert ("201 child jobs" in words(page), f"family%3A{job.id}" in page) == (True, True)


@pytest.mark.slow
async def test_page_shows_the_masked_start_of_a_large_result_until_the_job_runs_again(operator, queue):
    job = start(queue)
    queue.settle(job, Outcome.COMPLETE, result=b'{"password": "hunter2", "text": "first %b"}' % (b"x" * 300_000))
    page = f"/console/jobs/{job.id}"

    texts = [await operator.text(page) for _ in range(2)]
    queue.run(requeue_job(job.id, action_id="op"))

    assert [("first xxx" in text, "hunter2" in text) for text in texts] == [(True, False)] * 2
    assert "first xxx" not in await operator.text(page)
