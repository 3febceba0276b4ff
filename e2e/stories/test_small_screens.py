"""Small screens: 360 pixels are enough to see and to act."""

from collections.abc import Callable

import pytest
from msgspec.structs import replace
from playwright.sync_api import expect

from e2e.console import Console
from e2e.producing import dead_jobs, enqueue, wait_for_state
from e2e.product import Product
from leaseforge.core.queries.queues import get_queue
from leaseforge.features.workers.registration import register_worker
from leaseforge.model.states import JobState
from tests.api.support import worker_report

pytestmark = pytest.mark.slow


def test_a_queue_is_paused_and_resumed_from_the_list(
    visit: Callable[..., Console], product: Product, served_queue: str
) -> None:
    enqueue(product, served_queue)
    console = visit(f"/queues?q={served_queue}", width=360)
    row = console.queue_row(served_queue)
    expect(row.get_by_role("link", name="Pause…")).to_be_in_viewport(ratio=1)
    row.locator("summary").click()
    expect(row.get_by_role("link", name="Purge")).to_be_in_viewport(ratio=1)
    console.page.keyboard.press("Escape")

    console.pause(served_queue, reason="the provider is down")
    expect(row).to_contain_text("the provider is down")
    [job_id] = enqueue(product, served_queue)
    assert product.store.run(get_queue(served_queue)).paused
    console.watch.check()

    console.resume(served_queue)
    wait_for_state(product, job_id, JobState.COMPLETED)
    expect(row.get_by_role("link", name="Pause…")).to_be_visible()


def test_a_failed_job_is_found_and_retried(visit: Callable[..., Console], product: Product, served_queue: str) -> None:
    dead_jobs(product, served_queue, message="a rather long message " * 8)
    console = visit(width=360)
    page = console.page

    page.get_by_role("button", name="Menu").click()
    console.watch.check()
    console.go_to("Queues")
    page.get_by_role("searchbox").fill(served_queue)  # the queues of other stories can fill the first page
    page.keyboard.press("Enter")
    page.wait_for_url(f"**/queues?q={served_queue}*")
    console.queue_row(served_queue).locator("a.row").click()
    page.get_by_role("link", name="Pause…").click()
    console.dialog.get_by_role("button", name="Pause").click()
    console.expect_message(f"Paused {served_queue}")

    page.get_by_role("link", name="Search", exact=True).click()
    page.get_by_role("combobox", name="Page, queue").fill(served_queue)
    page.get_by_role("option", name=f"Dead jobs in {served_queue} Jobs").click()
    page.get_by_role("link", name="DemoFailure").click()
    page.locator("#jobs a.row").click()
    retry = page.get_by_role("button", name="Retry", exact=True)
    expect(retry).to_be_in_viewport(ratio=1)
    retry.click()
    console.expect_message("Job retried")
    expect(console.heading()).to_contain_text("Waiting")


@pytest.mark.parametrize("width", [320, 640])
def test_the_bars_leave_room_for_the_list_at_400_percent_zoom(visit, product, queue, width):
    enqueue(product, queue, count=8)
    page = visit(f"/jobs?q=queue:{queue}").page
    page.set_viewport_size({"width": width, "height": 225})
    rows = page.locator("#jobs tbody tr")

    rows.first.get_by_role("checkbox").check()
    rows.nth(3).evaluate("(row) => row.scrollIntoView({ block: 'center' })")

    for bar in ("header.top", "#selection"):
        expect(page.locator(bar)).not_to_be_in_viewport()
    page.get_by_role("button", name="Clear selection").click()


def test_the_selection_bar_covers_no_focused_row_in_a_low_window(visit, product, queue):
    enqueue(product, queue, count=20, delay_ms=3_600_000)
    page = visit(f"/jobs?q=queue:{queue}").page
    page.set_viewport_size({"width": 640, "height": 360})
    page.locator("#jobs tbody").get_by_role("checkbox").first.check()

    for _ in range(30):
        page.keyboard.press("Tab")
        assert page.locator(":focus").bounding_box()["y"] < page.locator("#selection").bounding_box()["y"]


def test_without_javascript_the_selection_bar_leaves_a_low_window_to_the_list(visit, product, queue):
    enqueue(product, queue, count=20)
    page = visit(f"/jobs?q=queue:{queue}", scripted=False).page
    page.set_viewport_size({"width": 640, "height": 320})

    page.locator("#jobs a.row").nth(5).focus()

    expect(page.locator("#selection")).not_to_be_in_viewport()


def test_long_arguments_make_no_taller_row_on_a_tablet(visit, product, queue):
    enqueue(product, queue, payload={"id": 1})
    enqueue(product, queue, payload={"address": "accounting@customers.example.com", "file": "invoices/2027/" * 4})

    rows = visit(f"/jobs?q=queue:{queue}", width=768).page.locator("#jobs tbody tr")

    assert [row.bounding_box()["height"] for row in rows.all()] == pytest.approx([40, 40], abs=1)
    expect(rows.first.get_by_text("Created")).to_be_visible()


def test_only_a_narrow_table_hides_the_time_until_a_queue_is_empty(visit, product, queue):
    enqueue(product, queue)
    console = visit(f"/queues?q={queue}")

    for width, is_visible in ((768, False), (960, True), (1080, False), (1200, True)):
        console.page.set_viewport_size({"width": width, "height": 768})
        expect(console.page.get_by_role("columnheader", name="Empty in")).to_be_visible(visible=is_visible)
        expect(console.queue_row(queue).locator('[data-label="Empty in"]')).to_be_visible(visible=is_visible)
        console.watch.check_rules()


def test_a_small_laptop_shows_the_event_above_its_time(visit, product, queue):
    enqueue(product, queue)

    row = visit(f"/jobs?q=queue:{queue}", width=1280).page.locator("#jobs tbody tr")

    event, time = (row.locator(selector).bounding_box() for selector in (".event", ".event ~ time"))
    assert event["y"] + event["height"] / 2 < time["y"]
    assert row.bounding_box()["height"] == pytest.approx(40, abs=1)


def test_a_short_worker_name_leaves_room_for_its_queues(visit, product, queue):
    report = replace(worker_report(queue), host="vm", pid=8838, queues=(queue,), ttl_ms=3_600_000)
    product.store.run(register_worker(replace(report, release="9f3c2ab47d1e5" * 3)))

    row = visit(f"/workers?q={queue}", width=1280).page.locator(f"#worker-{queue}")

    name, queues = row.get_by_role("rowheader"), row.get_by_role("cell", name=queue, exact=True)
    assert queues.bounding_box()["width"] > name.bounding_box()["width"] / 2
    expect(row.locator("time")).to_be_visible()  # only long names hide Started


def test_a_short_name_stays_whole_and_an_empty_column_takes_no_room(visit, product, queue):
    queues = tuple(f"a-queue-with-a-long-name-{number}" for number in range(3))
    report = replace(worker_report("short"), host="vm", pid=28566, queues=queues, ttl_ms=3_600_000)
    product.store.run(register_worker(replace(report, release="2027.01.03-4f2a")))
    enqueue(product, queue, delay_ms=3_600_000)
    console = visit(f"/workers?q={queues[0]}")

    for width in (768, 1366):
        console.page.set_viewport_size({"width": width, "height": 768})
        assert console.page.locator("#worker-short a.row").evaluate("(name) => name.getClientRects().length") == 1
        console.watch.check_rules()

    console.open(f"/delayed?q=queue:{queue}")
    expect(console.page.get_by_role("columnheader")).to_have_text(["Select", "Job", "State", "Due"])


@pytest.mark.parametrize(
    ("path", "fields", "button"),
    [
        ("/jobs/new", {"type": "unknown", "at": "2020-01-01T00:00"}, "Create job"),
        ("/new-user", {"username": "late", "ends_at": "2020-01-01T00:00"}, "Create user"),
        ("/new-schedule", {"name": "late", "type": "echo", "cron": "never"}, "Save schedule"),
    ],
    ids=["page", "dialog", "reloaded page"],
)
def test_a_refused_form_shows_its_first_error(visit, path, fields, button):
    console = visit(path, width=360)
    for name, value in fields.items():
        field = console.page.locator(f"#field-{name}")
        field.fill(value)

    with console.watch.expecting(400, 422):
        console.page.get_by_role("button", name=button).click()
        expect(console.page.locator(".field .wrong")).to_be_in_viewport(ratio=1)

    expect(field).to_be_focused()


def test_a_long_dialog_that_is_a_page_shows_nothing_below_its_buttons(visit):
    console = visit("/account")
    console.page.set_viewport_size({"width": 1280, "height": 500})

    console.open("/account/tokens/new")

    buttons = console.page.locator(".behind .buttons").bounding_box()
    assert buttons["y"] + buttons["height"] == pytest.approx(500, abs=1)
