"""Operators pause, purge and limit a queue, and hold the jobs of one customer."""

from collections.abc import Callable

import pytest
from playwright.sync_api import expect

from e2e.console import Console
from e2e.producing import count, enqueue, wait_for_state
from e2e.product import OPERATOR, Product
from leaseforge.core.queries.queues import QueueLimits, get_queue
from leaseforge.model.states import JobState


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


@pytest.mark.slow
def test_the_jobs_of_one_customer_are_held_and_released(
    visit: Callable[..., Console], product: Product, queue: str
) -> None:
    enqueue(product, queue, count=30, tags=["customer:acme"])
    enqueue(product, queue, count=2, tags=["customer:globex"])
    console = visit(f"/queues/{queue}")
    page = console.page
    expect(page.locator("#queue-summary")).to_contain_text("94% of the waiting jobs are from customer acme")

    page.get_by_label("Actions for jobs of acme").click()
    page.get_by_role("button", name="Reschedule…").click()
    console.dialog.get_by_role("button", name="1 hour").click()
    console.watch.check()
    console.dialog.get_by_role("button", name="Continue").click()
    expect(console.dialog).to_contain_text("Jobs that arrive later still run")
    console.dialog.get_by_role("button", name="Reschedule 30 jobs").click()
    expect(console.heading()).to_contain_text("Done")
    assert count(product, queue, JobState.READY) == 2

    page.get_by_role("link", name="Rescheduled").click()
    page.locator("#jobs tbody").get_by_role("checkbox").first.check()
    actions = ["Run now…", "Cancel…", "Delete…", "Move…", "Change priority…", "Reschedule…"]
    expect(page.locator("#selection [name=action]:visible")).to_have_text(actions)

    page.go_back()
    page.get_by_role("button", name="Run now…").click()
    console.dialog.get_by_label("Run all").check()
    console.dialog.get_by_role("button", name="Run", exact=True).click()
    expect(page.get_by_role("row", name="Not finished 30")).to_be_visible()
    assert count(product, queue, JobState.READY) == 32


@pytest.mark.slow
def test_two_operators_change_the_limits_of_one_queue(
    visit: Callable[..., Console], product: Product, queue: str
) -> None:
    enqueue(product, queue)
    first, second = (
        visit(f"/queues/{queue}/settings"),
        visit(f"/queues/{queue}/settings", login=OPERATOR, new_session=True),
    )

    for console, label, value in ((first, "At a time", "2"), (second, "Rate", "5")):
        console.page.get_by_label(label, exact=True).fill(value)
        console.page.get_by_role("button", name="Review changes…").click()
        expect(console.dialog.locator("dt")).to_have_text([label])
        console.dialog.get_by_role("button", name="Save").click()
        console.expect_message("Saved the settings")

    assert product.store.run(get_queue(queue)).limits == QueueLimits(max_running=2, rate=5)


@pytest.mark.slow
def test_one_customer_is_stopped_while_the_others_run(
    visit: Callable[..., Console], product: Product, queue: str
) -> None:
    enqueue(product, queue, count=30, key="acme")
    other = enqueue(product, queue, count=2, key="globex")
    console = visit(f"/queues/{queue}")
    page = console.page
    expect(page.locator("#queue-summary")).to_contain_text("94% of the waiting jobs have the key acme")

    page.get_by_role("link", name="Pause acme…").click()
    console.dialog.get_by_role("button", name="Pause", exact=True).click()
    console.expect_message(f"Paused acme in {queue}")
    [later] = enqueue(product, queue, key="acme")
    worker = product.start_worker(queues=queue)
    wait_for_state(product, other[-1], JobState.COMPLETED)

    console.open(f"/jobs/{later}")
    expect(page.locator("#job-body")).to_contain_text("The key acme is paused by")
    console.open(f"/queues/{queue}")
    page.get_by_role("link", name="Resume acme…").click()
    expect(console.dialog).to_contain_text("31 held jobs")
    console.dialog.get_by_role("button", name="Resume").click()
    console.expect_message(f"Resumed acme in {queue}")
    expect(page.locator("#held-keys")).not_to_contain_text("acme")
    wait_for_state(product, later, JobState.COMPLETED)
    worker.end()
    product.workers.remove(worker)
