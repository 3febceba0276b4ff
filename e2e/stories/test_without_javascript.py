"""The console works with JavaScript switched off. tests/console sends the forms of all pages in the same way."""

from collections.abc import Callable

from playwright.sync_api import expect

from e2e.console import Console
from e2e.producing import dead_jobs
from e2e.product import Product


def test_a_failed_job_is_found_retried_and_deleted(
    visit: Callable[..., Console], product: Product, served_queue: str
) -> None:
    [job_id] = dead_jobs(product, served_queue)
    console = visit(scripted=False, width=360, anew=True)
    page = console.page

    page.get_by_role("button", name="Pages").click()
    console.go_to("Queues")
    console.queue_row(served_queue).get_by_role("link", name="1 dead").click()
    page.locator("#groups").get_by_role("link", name="DemoFailure").click()
    page.locator(f"#job-{job_id} a").first.click()
    page.get_by_role("button", name="Retry").click()
    console.expect_message("Put back")
    page.reload()
    expect(page.locator("#attempts tbody tr")).to_have_count(2)
    page.get_by_role("link", name="Delete…").click()
    page.get_by_role("button", name="Delete the job").click()
    console.expect_message("Deleted job")

    page.locator("#user-menu summary").click()
    page.get_by_role("button", name="Dark").click()
    expect(page.locator("html")).to_have_attribute("data-theme", "dark")
    page.locator("#user-menu summary").click()
    page.get_by_role("button", name="Sign out").click()
    expect(console.heading()).to_have_text("Sign in to Leaseforge")
