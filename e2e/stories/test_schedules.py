"""An operator creates a schedule, runs it, pauses it and deletes it."""

from collections.abc import Callable

import pytest
from playwright.sync_api import expect

from e2e.console import Console
from e2e.product import Product
from leaseforge.features.schedules.actions import declare_schedule, get_schedule
from leaseforge.features.schedules.calls import write_call
from leaseforge.model.schedule import Schedule
from leaseforge.model.validation import new_job


@pytest.mark.slow
@pytest.mark.main_story
def test_a_schedule_is_created_run_paused_and_deleted(visit: Callable[..., Console], queue: str) -> None:
    console = visit("/new-schedule")
    page = console.page
    for name, value in {"name": queue, "type": "echo", "queue": queue, "cron": "0 3 * * *"}.items():
        page.locator(f"#field-{name}").fill(value)
    expect(page.locator("#preview")).to_contain_text("At 03:00 every day")
    page.get_by_role("button", name="Save schedule").click()

    page.get_by_role("button", name="Run now").click()
    expect(page.locator("#schedule tbody")).to_contain_text("manual")
    page.get_by_role("link", name="Pause…").click()
    console.dialog.get_by_label("Reason").fill(
        "Stocktaking in all warehouses, until the auditors have left the building"
    )
    console.dialog.get_by_role("button", name="Pause").click()
    expect(page.locator("#schedule")).to_contain_text("Reason: Stocktaking")

    console.open(f"/schedules?queue={queue}")
    console.watch.check_rules()
    page.get_by_role("switch", name=queue).click()
    expect(console.dialog).to_contain_text("Reason: Stocktaking")
    console.dialog.get_by_role("button", name="Resume").click()
    expect(page.get_by_role("switch", name=queue)).to_be_checked()
    page.get_by_role("link", name=queue, exact=True).click()

    page.get_by_role("link", name="Delete…").click()
    with console.watch.expecting(404):
        console.dialog.get_by_role("button", name="Delete schedule").click()
        expect(console.heading()).to_have_text("Schedules")


@pytest.mark.slow
def test_the_old_name_of_a_renamed_schedule_is_explained_and_deleted(
    visit: Callable[..., Console], product: Product, served_queue: str
) -> None:
    name, job = f"old-{served_queue}", new_job("echo", queue=served_queue)
    product.store.run(declare_schedule(name, job, Schedule("0 3 * * *"), is_starting=True))

    def make_late(*, declared_ago_s: int) -> None:
        info = product.store.run(get_schedule(name))
        now_ms = round(info.as_of.timestamp() * 1000)
        fields = {"declared_at": now_ms - 1000 * declared_ago_s}
        product.store.run(write_call(served_queue, name, info.rev, now_ms - 900_000, fields))

    make_late(declared_ago_s=0)
    console = visit(f"/schedules?queue={served_queue}")
    page = console.page
    expect(page.locator("#schedules")).to_contain_text("late: not in the code")
    page.get_by_role("link", name=name, exact=True).click()
    expect(page.locator("#schedule .notice")).to_contain_text("Workers of other queues still declare it.")

    make_late(declared_ago_s=600)  # the deploy has finished
    page.get_by_role("link", name="Delete…").click()
    with console.watch.expecting(404):
        console.dialog.get_by_role("button", name="Delete schedule").click()
        console.expect_message(f"Deleted {name}")
