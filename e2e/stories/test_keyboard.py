"""Everything can be reached without a mouse."""

from collections.abc import Callable

import pytest
from playwright.sync_api import Page, expect

from e2e.console import Console
from e2e.producing import count, dead_jobs, enqueue, pause
from e2e.product import ADMIN, Product
from leaseforge.core.transitions.actions.jobs import delete_job
from leaseforge.model.states import JobState

pytestmark = pytest.mark.slow

_FOCUSED = """() => {
  const el = document.activeElement, box = el.getBoundingClientRect();
  const name = (el.getAttribute("aria-label") || el.textContent || "").replace(/\\s+/g, " ").trim();
  const isVisible = box.width > 0 && box.bottom > 0 && box.top < innerHeight
    && getComputedStyle(el.matches(".row") ? el.closest("tr") : el).outlineStyle !== "none";
  return el === document.body ? null : {name, isVisible};
}"""


def tab_to(page: Page, name: str) -> None:
    """Presses Tab until the named control has the focus. The focus must be visible on the way."""
    for _ in range(80):
        page.keyboard.press("Tab")
        focused = page.evaluate(_FOCUSED)
        if focused is not None:
            assert focused["isVisible"], f"the focus is not visible: {focused}"
            if name in focused["name"]:
                return
    raise AssertionError(f"no way by keyboard to {name!r}")


def test_a_queue_is_purged_with_tab_and_enter(visit: Callable[..., Console], product: Product, queue: str) -> None:
    enqueue(product, queue, count=3)
    console = visit(f"/queues/{queue}", login=None)
    page, keys = console.page, console.page.keyboard

    expect(page.get_by_label("Username")).to_be_focused()
    keys.type(ADMIN[0])
    keys.press("Tab")
    keys.type(ADMIN[1])
    keys.press("Enter")
    expect(console.heading()).to_contain_text(queue)
    page.wait_for_load_state()  # when it has loaded, Chromium returns the focus to the target of the skip link
    keys.press("Tab")
    expect(page.get_by_role("link", name="Skip to content")).to_be_focused()
    keys.press("Enter")
    tab_to(page, "More actions")
    keys.press("Enter")
    tab_to(page, "Purge waiting jobs…")
    keys.press("Enter")
    expect(console.dialog).to_contain_text("Purge 3 waiting jobs")
    tab_to(page, "Purge")
    keys.press("Enter")
    console.expect_message("Purged 3 waiting jobs")
    assert count(product, queue, JobState.READY) == 0


def test_failed_jobs_are_opened_and_retried_with_single_keys(
    visit: Callable[..., Console], product: Product, served_queue: str
) -> None:
    dead_jobs(product, served_queue, 2)
    console = visit(new_session=True)  # it changes a setting of the session
    page, keys = console.page, console.page.keyboard
    rows = page.locator("#jobs tbody tr")

    keys.press("?")
    expect(console.dialog).to_contain_text("Keyboard shortcuts")
    console.watch.check()
    keys.press("Escape")
    keys.press("/")
    keys.type("gw")  # letters in a text field
    expect(page.get_by_label("Search jobs, queues and workers")).to_have_value("gw")
    keys.press("Escape")
    keys.press("g")
    keys.press("f")
    expect(console.heading()).to_contain_text("Dead letters")

    console.open(f"/jobs?q=state:dead+queue:{served_queue}")
    keys.press("j")
    keys.press("j")
    expect(rows.nth(1).locator("a.row")).to_be_focused()
    keys.press("k")
    keys.press("Enter")
    expect(page.get_by_role("region", name="Error")).to_be_visible()

    # The focus moves on from a row that leaves the list, and from the last one to the page.
    console.open(f"/jobs?q=state:dead+queue:{served_queue}")
    pause(product, [served_queue])
    keys.press("j")
    product.store.run(delete_job(rows.first.evaluate("(row) => row.id").removeprefix("job-")))
    expect(rows).to_have_count(1)
    expect(rows.locator("a.row")).to_be_focused()
    keys.press("Space")
    expect(page.get_by_role("region", name="Job preview")).to_be_visible()
    tab_to(page, "Retry")
    keys.press("Enter")
    console.expect_message("Job retried")
    expect(rows).to_have_count(0)
    expect(page.locator("#main")).to_be_focused()

    console.open("/account")
    page.get_by_role("button", name="Turn off").click()
    console.expect_message("Single-key shortcuts are off")
    console.open("/account")
    keys.press("?")
    keys.press("g")
    keys.press("w")
    keys.press("Control+k")
    expect(page.get_by_role("combobox", name="Page, queue")).to_be_focused()
    expect(console.heading()).to_contain_text("Account")


def test_the_palette_leads_to_queues_jobs_and_actions(
    visit: Callable[..., Console], product: Product, queue: str
) -> None:
    [job_id] = enqueue(product, queue)
    console = visit()
    page, keys = console.page, console.page.keyboard
    options = page.locator("#palette-list [role=option]")

    keys.press("Control+k")
    keys.type(queue)
    expect(options.first).to_contain_text(queue)
    expect(options.first).to_have_attribute("aria-selected", "true")
    keys.press("ArrowDown")
    expect(options.nth(1)).to_have_attribute("aria-selected", "true")
    console.watch.check()
    keys.press("Escape")

    # Enter is pressed before the list has arrived.
    keys.press("Control+k")
    keys.type(f"pause {queue}")
    keys.press("Enter")
    expect(page.locator("#dialog")).to_contain_text(f"Pause {queue}")
    keys.press("Escape")

    keys.press("Control+k")
    keys.type(job_id[:8])
    expect(options.first).to_contain_text(f"echo {job_id[:8]}")
    keys.press("Enter")
    expect(page).to_have_url(f"{console.url}/console/jobs/{job_id}")
