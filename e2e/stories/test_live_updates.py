"""An open page shows changes without being loaded again."""

from collections.abc import Callable

from playwright.sync_api import expect

from e2e.console import Console
from e2e.producing import enqueue
from e2e.product import Product

_SET_HIDDEN = """(hidden) => {
  Object.defineProperty(document, "hidden", {configurable: true, get: () => hidden});
  document.dispatchEvent(new Event("visibilitychange"));
}"""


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
