"""Actions of an operator on one job."""

from collections.abc import Callable

import pytest
from playwright.sync_api import Route, expect

from e2e.console import Console
from e2e.producing import dead_jobs, enqueue, wait_for_state
from e2e.product import Product
from leaseforge.core.transitions.actions.jobs import retry_job
from leaseforge.core.transitions.claim.exchange import exchange_call
from leaseforge.core.transitions.claim.leases import log_call
from leaseforge.core.transitions.settle.settlements import Outcome, Settlement
from leaseforge.model.states import JobState
from tests.api.support import NUMBERS, RUN_ID


@pytest.mark.slow
@pytest.mark.main_story
def test_a_job_is_submitted_and_cancelled_while_it_runs(
    visit: Callable[..., Console], product: Product, served_queue: str
) -> None:
    console = visit("/jobs/new")
    page = console.page
    expect(page.get_by_label("Type")).to_be_focused()
    page.get_by_label("Queue", exact=True).fill(served_queue)
    page.get_by_label("Type").fill("sleep")
    page.get_by_label("Payload JSON").fill('{"duration_ms": 600000}')
    page.get_by_role("button", name="Create job").click()
    expect(console.heading()).to_contain_text("Running")
    expect(page.get_by_role("region", name="Timeline")).to_contain_text("Running for")

    page.get_by_role("link", name="Cancel…").click()
    console.dialog.get_by_label("Reason").fill("customer gave up")
    console.watch.check()
    console.dialog.get_by_role("button", name="Cancel job").click()

    expect(console.heading()).to_contain_text("Cancelled")
    expect(page.get_by_role("link", name="Cancel…")).to_have_count(0)
    wait_for_state(product, page.url.rpartition("/")[2], JobState.CANCELLED)


@pytest.mark.slow
@pytest.mark.main_story
def test_a_failed_job_is_found_and_retried_with_a_corrected_payload(
    visit: Callable[..., Console], product: Product, served_queue: str
) -> None:
    payload = {"duration_ms": "soon", "api_token": "tok_4242"}
    [job_id] = enqueue(product, served_queue, type="sleep", payload=payload, max_attempts=1)
    wait_for_state(product, job_id, JobState.DEAD)
    console = visit()
    page = console.page

    page.locator("#search").fill(job_id)
    page.keyboard.press("Enter")
    page.wait_for_url("**/console/jobs/*")
    expect(page.get_by_role("region", name="Error")).to_contain_text("ValidationError")
    assert "tok_4242" not in page.content()
    page.get_by_role("link", name="Reveal…").click()
    console.dialog.get_by_label("Reason").fill("ticket 17")
    console.dialog.get_by_role("button", name="Reveal").click()
    expect(page.locator("#payload")).to_contain_text("tok_4242")
    with page.expect_download() as download:
        page.get_by_role("button", name="Download revealed payload").click()
    assert "tok_4242" in download.value.path().read_text()

    console.open(f"/jobs/{job_id}")
    page.get_by_role("link", name="Edit and retry…").click()
    editor = page.get_by_label("Payload JSON")
    expect(editor).to_be_focused()
    editor.fill('{"duration_ms": 10}')
    page.get_by_role("button", name="Review changes").click()
    expect(page.get_by_role("region", name="Changes")).to_contain_text('"duration_ms": 10')
    console.watch.check()
    page.get_by_role("button", name="Retry").click()

    expect(console.heading()).to_contain_text("Completed")
    assert wait_for_state(product, job_id, JobState.COMPLETED).payload == b'{"duration_ms":10}'


@pytest.mark.slow
def test_an_erased_job_disappears_for_others_who_look_at_it(
    visit: Callable[..., Console], product: Product, served_queue: str
) -> None:
    [job_id] = dead_jobs(product, served_queue)
    console, other = visit(f"/jobs/{job_id}"), visit(f"/jobs/{job_id}")
    expect(other.live).to_have_attribute("data-state", "live")
    loads: list[str] = []

    def answer_late(route: Route) -> None:
        loads.append(route.request.url)
        other.page.wait_for_timeout(1_000)  # a slow server: the page must not start loading again
        route.continue_()

    other.page.route("**/console/jobs/*", answer_late)
    console.page.get_by_label("More actions").click()
    console.page.get_by_role("link", name="Delete…").click()
    console.dialog.get_by_role("button", name="Delete").click()
    console.expect_message(f"Deleted job {job_id}")
    expect(other.heading()).to_contain_text("Deleted")
    console.open(f"/jobs/{job_id}")
    console.page.get_by_label("More actions").click()
    console.page.get_by_role("link", name="Erase…").click()
    with other.watch.expecting(404):
        console.dialog.get_by_role("button", name="Erase").click()
        console.expect_message(f"Deleted job {job_id}")
        expect(other.heading()).to_have_text("No such job")
    assert len(loads) == 1


@pytest.mark.slow
def test_a_job_says_which_log_lines_were_dropped(visit: Callable[..., Console], product: Product, queue: str) -> None:
    [job_id] = enqueue(product, queue, max_attempts=1)

    def exchange(**options):
        return product.store.run(exchange_call(queue, run_id=RUN_ID, number=next(NUMBERS), lease_ms=60_000, **options))

    for size in (1, 125):
        [claim] = exchange(want=1).claimed
        for first in (1, size + 1):
            product.store.run(log_call(queue, job_id, claim.token, first=first, lines=["row"] * size))
        exchange(
            want=0, settlements=[Settlement(job_id, claim.token, Outcome.FAIL, error_kind="OSError", max_attempts=1)]
        )
        product.store.run(retry_job(job_id, action_id=f"after-{size}"))

    history = visit(f"/jobs/{job_id}").page.get_by_role("region", name="Timeline")

    expect(history.get_by_role("listitem").nth(1)).to_contain_text("Its log lines, if any, were dropped.")
    expect(history).to_contain_text("Log, 200 lines, 50 earlier lines dropped")
