"""The console works with JavaScript switched off. tests/console sends the forms of all pages in the same way."""

from collections.abc import Callable

import pytest
from playwright.sync_api import expect

from e2e.console import Console
from e2e.producing import dead_jobs, wait_for_state
from e2e.product import Product
from leaseforge.model.states import JobState

pytestmark = pytest.mark.slow


def test_a_failed_job_is_found_retried_deleted_and_restored(
    visit: Callable[..., Console], product: Product, served_queue: str
) -> None:
    [job_id] = dead_jobs(product, served_queue)
    console = visit(scripted=False, width=360, new_session=True)
    page = console.page

    page.get_by_role("button", name="Menu").click()
    console.go_to("Dead letters")
    page.locator("#errors tr").filter(has_text=served_queue).get_by_role("link", name="DemoFailure").click()
    page.locator(f"#job-{job_id} a.row").click()
    page.get_by_role("button", name="Retry").click()
    console.expect_message("Job retried")
    assert wait_for_state(product, job_id, JobState.DEAD).replays == 1
    page.reload()
    expect(page.locator("#timeline")).to_contain_text("Retried")
    page.get_by_label("More actions").click()
    page.get_by_role("link", name="Delete…").click()
    page.get_by_role("button", name="Delete").click()
    console.expect_message("Deleted job")
    page.get_by_role("link", name="Undo").click()
    page.get_by_role("button", name="Restore").click()
    console.expect_message("restored")
    wait_for_state(product, job_id, JobState.DEAD)

    console.account_menu.click()
    page.get_by_role("button", name="Dark").click()
    expect(page.locator("html")).to_have_attribute("data-theme", "dark")
    console.sign_out()
    expect(console.heading()).to_have_text("Sign in to Leaseforge")
