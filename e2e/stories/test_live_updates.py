"""An open page shows changes without being loaded again."""

from collections.abc import Callable

from playwright.sync_api import Route, expect

from e2e.console import Console
from e2e.producing import enqueue
from e2e.product import Product

_SET_HIDDEN = """(hidden) => {
  Object.defineProperty(document, "hidden", {configurable: true, get: () => hidden});
  document.dispatchEvent(new Event("visibilitychange"));
}"""
_NEXT_UPDATE = "new Promise((done) => document.getElementById('live').addEventListener('beat', done, {once: true}))"


def test_a_page_follows_a_queue_except_while_updates_are_paused_or_the_tab_is_hidden(
    visit: Callable[..., Console], product: Product, queue: str
) -> None:
    enqueue(product, queue)
    console = visit()
    page, ready = console.page, console.cell(queue, "Waiting")

    # On a slow line the script for live updates arrives after all others.
    late: list[Route] = []
    page.route("**/hx-sse.min.js", lambda route: late.append(route))
    with page.expect_event("requestfinished", lambda request: "chart" in request.url):
        page.goto(f"{console.url}/console/queues", wait_until="commit")
    late[0].continue_()
    expect(console.live).to_have_attribute("data-state", "live")
    page.evaluate("window.isSameDocument = true")
    enqueue(product, queue)
    expect(ready).to_have_text("2")

    page.get_by_role("button", name="Pause updates").click()
    expect(console.live).to_have_attribute("data-state", "held")
    enqueue(product, queue)
    page.evaluate(_NEXT_UPDATE)
    expect(ready).to_have_text("2")
    page.get_by_role("button", name="Resume updates").click()
    expect(ready).to_have_text("3")

    page.evaluate(_SET_HIDDEN, True)
    expect(console.live).not_to_have_attribute("data-state", "live")
    enqueue(product, queue)
    expect(ready).to_have_text("3")
    page.evaluate(_SET_HIDDEN, False)
    expect(ready).to_have_text("4")
    expect(console.live).to_have_attribute("data-state", "live")
    assert page.evaluate("window.isSameDocument") is True
