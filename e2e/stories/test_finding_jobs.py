"""An operator answers questions about jobs whose tasks declare no search fields, and keeps their place in a list."""

from datetime import datetime, timedelta
from zoneinfo import ZoneInfo

import pytest
from playwright.sync_api import expect

from e2e.producing import count, dead_jobs, enqueue, wait_for_state
from e2e.product import OPERATOR, running
from leaseforge.model.states import JobState

pytestmark = pytest.mark.slow


def test_the_call_for_one_customer_is_found_in_two_clicks_and_retried_in_three(visit, product, queue, served_queue):
    for customer in range(917_000, 917_003):
        enqueue(product, queue, type="billing.notify", payload={"customer": customer, "api_key": "k-917003"})
    call = {"customer": 917_003, "message": "connection refused", "api_key": "k-1"}
    [job_id] = enqueue(product, served_queue, type="fail", payload=call, max_attempts=1)
    wait_for_state(product, job_id, JobState.DEAD)
    console = visit(login=OPERATOR)
    page, rows = console.page, console.page.locator("#jobs tbody tr")

    console.go_to("Jobs")
    page.get_by_role("combobox", name="Search jobs").fill("917003")
    page.keyboard.press("Enter")
    page.get_by_role("link", name="Search in arguments").click()

    expect(rows).to_have_count(1)
    expect(rows).to_contain_text("customer 917003 · message connection refused · api_key [masked]")
    expect(rows).to_contain_text("DemoFailure: connection refused")
    console.watch.check_widths()
    address = page.url
    rows.get_by_role("checkbox").click()
    page.get_by_role("button", name="Retry…").click()
    expect(console.dialog).to_contain_text("Retry this job?")
    console.dialog.get_by_role("button", name="Retry").click()

    console.expect_message("Job retried.")
    expect(page.get_by_role("form", name="Selected jobs")).to_be_hidden()
    assert page.url == address
    assert wait_for_state(product, job_id, JobState.DEAD, JobState.READY, JobState.RUNNING).replays == 1


def test_the_jobs_of_twenty_minutes_are_found_in_local_time_and_retried(visit, product, served_queue):
    dead_jobs(product, served_queue, 2)
    console = visit(login=OPERATOR, zone="Asia/Kolkata")
    page, now = console.page, datetime.now(ZoneInfo("Asia/Kolkata"))
    start, end = now - timedelta(minutes=10), now + timedelta(minutes=10)

    console.go_to("Jobs")
    field = page.get_by_role("combobox", name="Search jobs")
    field.fill(f"queue:{served_queue} finished:{start:%Y-%m-%dT%H:%M}..{end:%Y-%m-%dT%H:%M}")
    page.keyboard.press("Enter")

    expect(page.locator("#jobs tbody tr")).to_have_count(2)
    expect(page.locator(".filter").last).to_contain_text(f"{end:%H:%M} IST")
    expect(visit(page.url.partition("/console")[2]).page.locator("#jobs tbody tr")).to_have_count(2)
    page.get_by_label("Select all on this page").click()
    page.get_by_label("Select all 2").click()
    page.get_by_role("button", name="Retry…").click()
    expect(console.dialog).to_contain_text(f"{end:%H:%M} IST")
    console.watch.check()
    console.dialog.get_by_role("button", name="Retry 2 jobs").click()
    page.wait_for_url("**/console/operations/*")
    expect(page.locator("#main")).to_contain_text("Done")


def test_the_marked_row_stays_in_place_while_jobs_arrive_above_it(visit, product, queue):
    ids = enqueue(product, queue, count=35)
    page = visit(f"/jobs?q=queue:{queue}").page
    row = page.locator(f"#job-{ids[22]}")
    page.evaluate("document.documentElement.style.overflowAnchor = 'none'")  # as in Safari
    page.evaluate("scrollTo(0, 500)")
    row.locator("a.row").focus()
    top = row.bounding_box()["y"]

    enqueue(product, queue, count=6, priority=9)

    expect(page.locator("#jobs tbody tr")).to_have_count(41)
    assert row.bounding_box()["y"] == pytest.approx(top, abs=2)


def test_an_error_goes_when_the_next_action_succeeds_and_a_purge_is_undone_by_keyboard(visit, product, queue):
    enqueue(product, queue, count=3)
    console = visit(f"/queues?q={queue}")
    page = console.page
    console.purge(queue)
    expect(console.dialog).to_be_visible()
    page.evaluate("document.dispatchEvent(new CustomEvent('toast', {detail: {tone: 'bad', text: 'Redis is away'}}))")
    expect(console.dialog).to_contain_text("Redis is away")

    console.dialog.locator("[type=submit]").click()

    expect(page.get_by_role("button", name="Undo")).to_be_visible()
    expect(console.dialog).to_have_count(0)
    expect(page.get_by_text("Redis is away")).to_have_count(0)
    console.watch.check()
    page.keyboard.press("Control+z")
    expect(console.dialog).to_contain_text("Restore 3")
    page.keyboard.press("Enter")
    page.wait_for_url("**/console/operations/*")
    expect(page.locator("#main")).to_contain_text("Done")
    assert count(product, queue, JobState.READY) == 3


def test_on_a_phone_the_tabs_take_one_row_and_show_the_current_one(visit, product, queue):
    enqueue(product, queue)
    console = visit(f"/jobs?q=queue:{queue}+state:deleted", width=360)

    tabs = console.page.locator("#states a")

    assert len({tab.bounding_box()["y"] for tab in tabs.all()}) == 1
    expect(tabs.last).to_be_in_viewport(ratio=1)
    console.watch.check()


@pytest.mark.slow
def test_a_late_queue_and_three_jobs_are_found_without_syntax(visit, tmp_path):
    with running(tmp_path) as site:
        [charge] = enqueue(site, "payments", type="shop.charge_card")
        site.start_worker(queues="hooks")
        [dead] = dead_jobs(site, "hooks")
        enqueue(site, "mail", count=5, type="shop.send_mail")
        [mail] = enqueue(site, "mail", type="shop.send_mail", payload={"to": "ada@example.com"})
        console = visit("/queues", at=site, login=OPERATOR, zone="Asia/Kolkata")
        page, rows = console.page, console.page.locator("main tbody tr[id]")

        page.get_by_role("link", name="Oldest").click()
        expect(rows.first).to_have_id("queue-payments")

        searches = {charge: ("charge_card", "type: shop.charge_card"), mail: ("ada@example.com", "Search in arguments")}
        for job_id, (text, offer) in searches.items():
            console.go_to("Jobs")
            page.get_by_role("combobox", name="Search jobs").fill(text)
            page.keyboard.press("Enter")
            page.get_by_role("link", name=offer).click()
            expect(rows).to_have_id(f"job-{job_id}")

        console.go_to("Jobs")
        page.get_by_role("navigation", name="State").get_by_role("link", name="Dead").click()
        died_at = wait_for_state(site, dead, JobState.DEAD).finished_at.astimezone(ZoneInfo("Asia/Kolkata"))
        expect(rows).to_have_count(1)
        expect(rows.filter(has_text="Finished").filter(has_text=f"{died_at:%H:%M}:")).to_have_id(f"job-{dead}")
        page.goto("about:blank")

        page = visit("/jobs", at=site, login=OPERATOR, scripted=False).page
        page.get_by_role("combobox", name="Queue", exact=True).select_option("payments")
        page.get_by_role("combobox", name="Type", exact=True).select_option("shop.charge_card")
        page.get_by_role("button", name="Search", exact=True).click()
        expect(page.locator(".filter")).to_have_text(["queue: payments", "type: shop.charge_card"])
        expect(page.locator("#jobs tbody tr")).to_have_id(f"job-{charge}")
