"""Many jobs at once: retried by group, selected and deleted, stopped when they fail again."""

from collections.abc import Callable

import pytest
from playwright.sync_api import expect

from e2e.console import Console
from e2e.producing import count, dead_jobs, pause
from e2e.product import Product
from leaseforge.core.queries.jobs import get_job
from leaseforge.model.states import JobState


def open_slow_retry(console: Console) -> None:
    console.page.locator("#errors").get_by_role("checkbox").check()
    console.page.locator("#selection").get_by_role("button", name="Retry…", exact=True).click()
    console.dialog.get_by_text("Change speed and stop rule").click()
    console.dialog.get_by_label("Jobs per second").fill("10")


@pytest.mark.slow
def test_a_group_of_failed_jobs_is_retried_although_the_server_is_killed(
    visit: Callable[..., Console], product: Product, served_queue: str
) -> None:
    ids = dead_jobs(product, served_queue, 30)
    pause(product, [served_queue])
    console = visit()
    page = console.page
    page.clock.install()
    console.open(f"/failed?q=queue:{served_queue}")
    open_slow_retry(console)
    console.watch.check()
    console.dialog.get_by_role("button", name="Retry", exact=True).click()
    page.get_by_role("link", name="Retry the other 20…").click()
    console.dialog.get_by_role("button", name="Retry 20 jobs").click()
    expect(console.dialog).to_be_hidden()
    expect(console.heading()).to_contain_text("Retry 30 dead jobs")
    expect(console.live).to_have_attribute("data-state", "live")

    with console.watch.server_may_be_away():
        product.kill_server()
        page.clock.fast_forward(10_000)
        expect(console.live).to_have_attribute("data-state", "lost")
        expect(console.live).to_contain_text("Offline")
        product.restart_server()
        page.clock.fast_forward(10_000)
        expect(console.live).to_have_attribute("data-state", "live")

    expect(console.heading()).to_contain_text("Done")
    expect(page.get_by_role("region", name="Progress")).to_contain_text("30 of 30")
    assert [product.store.run(get_job(job_id)).replays for job_id in ids] == [1] * 30


@pytest.mark.slow
def test_a_retry_whose_jobs_fail_again_stops_and_is_aborted(
    visit: Callable[..., Console], product: Product, served_queue: str
) -> None:
    dead_jobs(product, served_queue, 200)
    console = visit(f"/failed?q=queue:{served_queue}")
    page = console.page
    # Slow enough that a busy worker fails 20 of them, which it takes to stop, before the last one is retried.
    open_slow_retry(console)
    console.dialog.get_by_label("Retry all").check()
    console.dialog.get_by_role("button", name="Retry", exact=True).click()
    expect(console.heading()).to_contain_text("Stopped")
    expect(page.locator("#operation")).to_contain_text("of the retried jobs failed again")

    page.get_by_role("link", name="Abort…").click()
    console.dialog.get_by_role("button", name="Abort", exact=True).click()
    expect(console.heading()).to_contain_text("Aborted")


@pytest.mark.slow
@pytest.mark.main_story
def test_selected_jobs_are_deleted_and_a_closed_dialog_changes_nothing(
    visit: Callable[..., Console], product: Product, served_queue: str
) -> None:
    dead_jobs(product, served_queue, 4, message="no answer")
    dead_jobs(product, served_queue, 1, message="the disk is full")
    console = visit(f"/failed?q=queue:{served_queue}")
    page, bar = console.page, console.page.locator("#selection")

    for box in page.locator("#errors tbody").get_by_role("checkbox").all():
        box.check()
    expect(bar.get_by_role("status")).to_have_text("5 selected")
    bar.get_by_role("button", name="Retry…", exact=True).click()
    expect(console.dialog).to_contain_text("Retry 5 dead jobs?")
    console.watch.check()
    console.dialog.get_by_label("the disk is full").uncheck()
    # A busy browser runs timers late. The next dialog must work as soon as it shows.
    page.evaluate("() => { window.setTimeout = () => 0; }")
    console.dialog.get_by_role("button", name="Retry", exact=True).click()
    expect(console.dialog).to_contain_text("Retry 4 dead jobs?")
    with page.expect_response("**/discard"):
        page.keyboard.press("Escape")

    console.open(f"/jobs?q=state:dead+queue:{served_queue}")
    boxes = page.locator("main tbody").get_by_role("checkbox")
    boxes.nth(0).check()
    boxes.nth(2).click(modifiers=["Shift"])
    boxes.nth(1).uncheck()
    dead_jobs(product, served_queue)
    expect(page.locator("#states [aria-current]")).to_have_text("Dead 6")
    expect(boxes).to_have_count(5)  # rows do not move while some are selected
    expect(bar.get_by_role("status")).to_have_text("2 selected")
    bar.get_by_role("button", name="Delete…").click()
    console.dialog.get_by_role("button", name="Delete 2 jobs").click()
    expect(console.heading()).to_contain_text("Done")
    assert count(product, served_queue, JobState.DEAD) == 4
