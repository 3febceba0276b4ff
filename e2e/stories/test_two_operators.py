"""Two operators share an incident. One has a slow link, so the answers arrive out of order."""

from collections.abc import Callable
from datetime import UTC, datetime, timedelta

import pytest
from msgspec.structs import replace
from playwright.sync_api import Page, expect

from e2e.producing import enqueue
from e2e.product import OPERATOR
from leaseforge import Schedule
from leaseforge.core.queries.queues import get_queue
from leaseforge.core.transitions.actions.queues import pause_queue, resume_queue
from leaseforge.features.schedules.actions import save_schedule
from leaseforge.features.workers.crashes import record_crash
from leaseforge.features.workers.registration import register_worker
from leaseforge.model.validation import new_job
from tests.api.support import worker_report

WARNING = "Do not resume before the fix"


def delay(page: Page, url: str, send: Callable[[], None]) -> Callable[[], None]:
    """Holds the request of `send` back. Returns the function that lets it through."""
    held = []
    page.route(url, lambda route: held.append(route), times=1)
    with page.expect_request(url):
        send()

    def deliver() -> None:
        held[0].fulfill(response=held[0].fetch(max_redirects=0))
        page.evaluate("fetch(location.href).then((response) => response.text())")  # gives the page time to react

    return deliver


@pytest.mark.slow
@pytest.mark.main_story
def test_two_operators_pause_queues_while_answers_arrive_out_of_order(visit, product, queue):
    billing, mail = f"{queue}-billing", f"{queue}-mail"
    for name in (billing, mail):
        enqueue(product, name)
    slow, anna = visit(f"/queues?q={queue}-"), visit(f"/queues?q={queue}-", login=OPERATOR)
    page, reason = slow.page, slow.dialog.get_by_label("Reason")
    confirm = slow.dialog.get_by_role("button", name="Pause", exact=True)

    def ask_to_pause(name):
        return slow.queue_row(name).get_by_role("link", name="Pause…").click

    # A late dialog does not open over the search.
    deliver = delay(page, f"**/{mail}/pause", ask_to_pause(mail))
    page.keyboard.press("Control+k")
    deliver()
    expect(slow.dialog).to_have_id("palette")
    page.keyboard.press("Escape")

    # Nor does it replace a later one.
    deliver = delay(page, f"**/{mail}/pause", ask_to_pause(mail))
    ask_to_pause(billing)()
    reason.fill("deploy")
    slow.dialog.get_by_role("button", name="15 minutes").click()
    until = slow.dialog.get_by_label("Until").input_value()
    deliver()
    expect(slow.dialog).to_contain_text(f"Pause {billing}?")

    anna.pause(billing, reason=WARNING)
    anna.expect_message(f"Paused {billing}")
    with slow.watch.expecting(422):
        confirm.dblclick()
        expect(slow.dialog).to_contain_text(f"with no end time. Reason: {WARNING}")
    expect(reason).to_have_value("deploy")
    expect(slow.dialog.get_by_label("Until")).to_have_value(until)
    assert product.store.run(get_queue(billing)).paused_until is None

    # A late second question does not replace a later dialog either.
    anna.resume(billing)
    anna.expect_message(f"Resumed {billing}")
    deliver = delay(page, f"**/{billing}/pause", confirm.click)
    page.keyboard.press("Escape")
    ask_to_pause(mail)()
    reason.fill("bounces")
    with slow.watch.expecting(422):
        deliver()
        slow.expect_message(f"“Pause {billing}?” did not go through.")
    confirm.click()
    expect(anna.queue_row(mail)).to_contain_text("Reason: bounces")
    assert not product.store.run(get_queue(billing)).paused


@pytest.mark.slow
def test_the_preview_follows_the_last_click_and_what_a_colleague_does(visit, product, queue):
    first, last = enqueue(product, queue, count=2, delay_ms=3_600_000)
    slow, anna = visit(f"/jobs?q=queue:{queue}"), visit(f"/jobs/{last}", login=OPERATOR)
    page, preview = slow.page, slow.page.get_by_role("region", name="Job preview")

    def confirm(button):
        anna.dialog.get_by_role("button", name=button).click()

    deliver = delay(page, f"**/{first}/panel", page.locator(f"#job-{first} a.row").click)
    page.locator(f"#job-{last} a.row").click()
    expect(preview).to_contain_text("Run now")
    deliver()
    expect(preview).to_have_attribute("data-row", f"job-{last}")

    page.mouse.move(0, 0)
    anna.page.get_by_role("link", name="Cancel…").click()
    confirm("Cancel job")
    expect(preview.locator(".badge")).to_have_text("Cancelled")
    expect(preview).not_to_contain_text("Run now")

    anna.open(f"/jobs/{last}/delete")
    confirm("Delete")
    expect(preview.locator(".badge")).to_have_text("Deleted")


@pytest.mark.slow
def test_the_last_button_of_the_selection_wins_and_an_unwanted_count_is_discarded(visit, product, queue):
    enqueue(product, queue, count=2)
    slow = visit(f"/jobs?q=queue:{queue}")
    page, bar = slow.page, slow.page.locator("#selection")
    page.get_by_label("Select all on this page").check()

    deliver = delay(page, "**/operations", bar.get_by_role("button", name="Move…").click)
    bar.get_by_role("button", name="Cancel…").click()
    expect(slow.dialog).to_contain_text("Cancel 2")
    deliver()
    with page.expect_response("**/discard"):
        slow.dialog.get_by_role("link", name="Go back").click()

    deliver = delay(page, "**/operations", bar.get_by_role("button", name="Delete…").click)
    page.keyboard.press("Escape")
    with page.expect_response("**/discard"):
        deliver()
    expect(slow.dialog).to_have_count(0)


@pytest.mark.slow
def test_the_switch_of_a_schedule_asks_about_the_pause_of_a_colleague(visit, product, queue):
    product.store.run(save_schedule(queue, new_job("echo", queue=queue), Schedule("0 3 1 1 *")))
    slow, anna = visit(f"/schedules?queue={queue}"), visit(f"/schedules/{queue}/pause", login=OPERATOR)

    deliver = delay(slow.page, "**/pause?*", slow.page.get_by_role("switch", name=queue).click)
    anna.dialog.get_by_label("Reason").fill(WARNING)
    anna.dialog.get_by_role("button", name="Pause").click()
    anna.expect_message(f"Paused {queue}")
    expect(slow.page.locator("#schedules")).to_contain_text(WARNING)

    with slow.watch.expecting(409):
        deliver()
        expect(slow.dialog).to_contain_text(f"Reason: {WARNING}")
    slow.dialog.get_by_role("button", name="Pause").click()
    slow.expect_message(f"Paused {queue}")


@pytest.mark.slow
def test_a_new_browser_pauses_for_the_time_that_its_first_page_showed(visit, product, queue):
    enqueue(product, queue)
    console = visit(f"/queues/{queue}/pause", zone="America/Los_Angeles", login=None)
    console.log_in(*OPERATOR)
    expect(console.dialog).to_contain_text("America/Los_Angeles, now")
    console.page.wait_for_load_state()  # or the script that sets the cookie may run after the next line
    console.page.context.clear_cookies(name="leaseforge-zone")  # as after a sign-in that skips our page
    console.page.reload()
    expect(console.dialog).to_contain_text("UTC, now")

    console.dialog.get_by_role("button", name="15 minutes").click()
    console.dialog.get_by_role("button", name="Pause", exact=True).click()

    console.expect_message(f"Paused {queue}")
    assert product.store.run(get_queue(queue)).paused_until <= datetime.now(UTC) + timedelta(minutes=15)


@pytest.mark.slow
def test_the_focus_stays_on_its_key_while_a_colleague_resumes_another(visit, product, queue):
    for key in ("acme", "globex", "initech"):
        enqueue(product, queue, key=key)
        product.store.run(pause_queue(queue, key=key))
    console = visit(f"/queues/{queue}")
    links = console.page.get_by_role("region", name="Paused keys").get_by_role("link", name="Resume")
    links.nth(1).focus()

    product.store.run(resume_queue(queue, key="acme"))
    expect(links).to_have_count(2)
    console.page.keyboard.press("Enter")

    expect(console.dialog).to_contain_text(f"Resume globex in {queue}?")


@pytest.mark.slow
def test_the_focus_stays_on_its_crash_while_another_worker_crashes(visit, product, queue):
    def crash(pid):
        product.store.run(register_worker(replace(worker_report(f"{queue}-{pid}"), host=queue, pid=pid)))
        product.store.run(record_crash(queue, pid, 137, ""))

    crash(2)
    page = visit("/workers").page
    crashes = page.locator("section.panel").filter(has=page.get_by_role("heading", name=f"{queue}:"))
    crashes.get_by_role("button", name="Dismiss").focus()

    crash(1)
    expect(crashes).to_have_count(2)
    page.keyboard.press("Enter")

    expect(crashes.get_by_role("heading")).to_have_text([f"{queue}:1"])
    crashes.get_by_role("button", name="Dismiss").click()
    expect(crashes).to_have_count(0)
