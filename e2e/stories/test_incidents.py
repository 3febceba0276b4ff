"""An operator sees a new error on the overview."""

from collections.abc import Callable

import pytest
from playwright.sync_api import expect

from e2e.console import Console
from e2e.producing import dead_jobs
from e2e.product import Product

pytestmark = pytest.mark.slow


def test_new_error_appears_live_and_can_be_retried_acknowledged_and_muted(
    visit: Callable[..., Console], product: Product, served_queue: str
) -> None:
    console = visit("/")
    dead_jobs(product, served_queue, 20, message="gateway is down")

    incident = console.page.locator(".incident").filter(has_text=served_queue)
    expect(incident).to_contain_text("20 dead jobs", timeout=30_000)
    expect(incident).to_contain_text("gateway is down")
    incident.get_by_role("button", name="Retry…").click()

    expect(console.dialog).to_contain_text("Retry 20")
    console.dialog.get_by_role("link", name="Cancel").click()

    incident.locator("summary").click(timeout=60_000)  # the menu appears when the incident is stored
    incident.get_by_role("button", name="Acknowledge").click()
    expect(incident).to_contain_text("Acknowledged by")
    incident.locator("summary").click()
    incident.get_by_role("link", name="Mute…").click()
    console.dialog.get_by_role("button", name="Mute").click()
    expect(incident).to_have_count(0)
