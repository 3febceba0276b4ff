"""An operator sees a new error on the overview."""

from collections.abc import Callable

from playwright.sync_api import expect

from e2e.console import Console
from e2e.producing import dead_jobs
from e2e.product import Product


def test_new_error_appears_live_and_one_click_prepares_its_retry(
    visit: Callable[..., Console], product: Product, served_queue: str
) -> None:
    console = visit("/")
    dead_jobs(product, served_queue, 20, message="gateway is down")

    incident = console.page.locator(".incident").filter(has_text=served_queue)
    expect(incident).to_contain_text("20 jobs failed", timeout=30_000)
    expect(incident).to_contain_text("gateway is down")
    incident.get_by_role("button", name="Retry…").click()

    expect(console.dialog).to_contain_text("Retry 20")
