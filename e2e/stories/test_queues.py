"""An operator pauses, purges and resumes a queue from the Queues page."""

from collections.abc import Callable

from playwright.sync_api import expect

from e2e.console import Console
from e2e.producing import enqueue
from e2e.product import Product


def test_a_queue_is_paused_purged_and_resumed(visit: Callable[..., Console], product: Product, queue: str) -> None:
    enqueue(product, queue, count=1000)
    enqueue(product, queue)
    console = visit(f"/queues?q={queue}")
    row = console.queue_row(queue)

    console.pause(queue, reason="the provider is down")
    console.expect_message(f"Paused {queue}")
    expect(console.dialog).to_have_count(0)
    expect(row).to_contain_text("Paused by")

    # A closed dialog changes nothing and gives the focus back.
    console.purge(queue)
    expect(console.dialog).to_contain_text("1,001 waiting jobs")
    console.page.keyboard.press("Escape")
    expect(console.dialog).to_have_count(0)
    expect(row.locator("summary")).to_be_focused()

    # A refused answer is explained in the dialog.
    console.purge(queue)
    word = console.dialog.get_by_label(f"Type {queue} to confirm")
    expect(word).to_be_focused()
    word.fill("yes")
    with console.watch.expecting(422):
        console.dialog.get_by_role("button", name="Purge").click()
        expect(console.dialog).to_contain_text("Type the name of the queue.")
    console.watch.check()

    enqueue(product, queue)  # not counted in the dialog, so not purged
    word.fill(queue)
    console.dialog.get_by_role("button", name="Purge").click()
    console.expect_message("Purged 1,001 waiting jobs")
    expect(console.cell(queue, "Waiting")).to_have_text("1")
    console.resume(queue)
    console.expect_message(f"Resumed {queue}")
    expect(row).not_to_contain_text("Paused by")
