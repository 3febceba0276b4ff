"""An operator creates a schedule, runs it, pauses it and deletes it."""

from collections.abc import Callable

from playwright.sync_api import expect

from e2e.console import Console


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
    console.dialog.get_by_role("button", name="Pause").click()
    expect(page.locator("#schedule")).to_contain_text("Paused")

    page.get_by_role("link", name="Delete…").click()
    with console.watch.expecting(404):
        console.dialog.get_by_role("button", name="Delete schedule").click()
        expect(console.heading()).to_have_text("Schedules")
