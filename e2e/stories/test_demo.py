"""A visitor solves the problems of the demo shop."""

import pytest
from playwright.sync_api import expect

from e2e.demo import running_demo

pytestmark = pytest.mark.slow


def test_the_demo_has_a_failure_a_flood_and_a_job_that_hangs(visit, tmp_path):
    with running_demo(tmp_path) as demo:
        console = visit(at=demo)
        page = console.page
        failing = page.locator(".incident").filter(has_text="shop.charge_card failed")
        stuck = page.locator(".incident").filter(has_text="shop.export_orders is stuck")
        expect(failing).to_contain_text("24 dead jobs", timeout=60_000)
        expect(page.locator("main")).to_contain_text("from customer acme", timeout=60_000)
        expect(stuck).to_be_visible(timeout=60_000)
        expect(page.locator("main")).to_contain_text("1 job waits for approval")

        failing.get_by_role("button", name="Retry…").click()
        console.dialog.get_by_label("Retry all").check()
        console.dialog.get_by_role("button", name="Retry").click()
        expect(page.get_by_role("row", name="Completed 24")).to_be_visible()

        console.open("/jobs?q=4711")
        expect(page.locator("#jobs tr").filter(has_text="shop.charge_card")).to_contain_text("Completed")
        page.goto("about:blank")
