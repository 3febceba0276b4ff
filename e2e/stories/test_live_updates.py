"""An open page shows changes without being loaded again."""

import re
from collections.abc import Callable

import pytest
from playwright.sync_api import expect

from e2e.console import Console
from e2e.producing import enqueue
from e2e.product import Product

_SET_HIDDEN = """(hidden) => {
  Object.defineProperty(document, "hidden", {configurable: true, get: () => hidden});
  document.dispatchEvent(new Event("visibilitychange"));
}"""


@pytest.mark.slow
@pytest.mark.main_story
def test_a_page_follows_a_queue_except_while_updates_are_paused_or_the_tab_is_hidden(
    visit: Callable[..., Console], product: Product, queue: str
) -> None:
    enqueue(product, queue)
    console, other = visit(f"/queues?q={queue}"), visit(f"/queues?q={queue}")
    page, waiting = console.page, console.cell(queue, "Waiting")

    def add_job(total: str) -> None:
        enqueue(product, queue)
        expect(other.cell(queue, "Waiting")).to_have_text(total)

    # An update leaves an open menu and the focus alone.
    menu = console.queue_row(queue).locator("summary")
    menu.click()
    page.evaluate("window.isSameDocument = true")
    add_job("2")
    expect(waiting).to_have_text("2")
    expect(menu).to_be_focused()
    expect(page.get_by_role("link", name="Purge")).to_be_visible()

    console.live.click()
    expect(console.live).to_have_text("Paused")
    add_job("3")
    expect(waiting).to_have_text("2")
    console.live.click()
    expect(waiting).to_have_text("3")

    with page.expect_event("requestfailed"):  # the stream is closed
        page.evaluate(_SET_HIDDEN, True)
    add_job("4")
    expect(waiting).to_have_text("3")
    page.evaluate(_SET_HIDDEN, False)
    expect(waiting).to_have_text("4")
    assert page.evaluate("window.isSameDocument") is True


@pytest.mark.slow
@pytest.mark.parametrize("path", ["/queues", "/jobs?q=type:echo"])
def test_a_tab_that_returns_without_a_server_says_that_it_is_old(visit: Callable[..., Console], path: str) -> None:
    console = visit(path)
    page = console.page
    page.evaluate(_SET_HIDDEN, True)
    page.clock.set_fixed_time(page.evaluate("Date.now()") / 1000 + 28)

    with console.watch.server_may_be_away():
        page.route("**/*", lambda route: route.abort())
        page.evaluate(_SET_HIDDEN, False)
        expect(page.locator("#live-notice")).to_be_visible()
        if path == "/queues":
            expect(console.live).to_have_text("Offline")
            assert int(re.search(r"\d+", console.live.get_attribute("title"))[0]) >= 28
        page.unroute("**/*")
        expect(page.locator("#live-notice")).to_be_hidden()
