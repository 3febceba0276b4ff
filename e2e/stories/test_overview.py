"""An operator starts on the overview, and finds a legal hold, expired jobs, and the problems of one team."""

from datetime import UTC, datetime

import pytest
from playwright.sync_api import expect

from e2e.producing import enqueue, wait_for_state
from e2e.product import OPERATOR, running
from leaseforge.core.transitions.actions.queues import pause_queue
from leaseforge.model.keys import queue_key
from leaseforge.model.states import JobState
from tests.support.live_queue import LiveQueue
from tests.support.raw_client import raw_client


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    """A separate installation, so that the incidents of other stories do not fill the overview."""
    with running(tmp_path_factory.mktemp("overview")) as product:
        yield product


def find_entry(console, text):
    return console.page.locator(".incident").filter(has_text=text)


@pytest.mark.slow
@pytest.mark.main_story
def test_legal_hold_is_shown_with_its_reason_and_resuming_asks_first(visit, product, queue):
    enqueue(product, queue, count=14, key="acme")
    product.store.run(pause_queue(queue, key="acme", user="lena", reason="Legal hold, do not resume"))
    console = visit(f"/queues/{queue}", login=OPERATOR)
    page = console.page
    expect(page.locator("#held-keys")).to_contain_text("Reason: Legal hold, do not resume")

    page.get_by_role("link", name="Resume acme…").click()
    expect(console.dialog).to_contain_text("14 held jobs can start again.")
    expect(console.dialog).to_contain_text("Paused by lena")
    expect(console.dialog).to_contain_text("Legal hold, do not resume")
    console.dialog.get_by_role("button", name="Resume").click()

    console.expect_message(f"Resumed acme in {queue}")


@pytest.mark.slow
def test_mistyped_key_is_noticed_and_the_right_one_is_on_the_overview(visit, site):
    enqueue(site, "invoices", count=914, key="acme")
    console = visit(at=site)
    console.open("/queues/invoices/pause?key=")
    page = console.page
    page.get_by_label("Key", exact=True).fill("Acme")
    page.get_by_role("button", name="Pause", exact=True).click()
    console.expect_message("No waiting job has this key. Did you mean acme?")
    page.locator(".toast").get_by_role("link", name="Resume…").click()
    console.dialog.get_by_role("button", name="Resume").click()
    page.get_by_role("link", name="Pause acme…").click()
    console.dialog.get_by_label("Reason").fill("Legal hold, do not resume")
    console.dialog.get_by_role("button", name="Pause", exact=True).click()
    console.expect_message("Paused acme in invoices")
    console.watch.check_widths()

    operator = visit("/", login=OPERATOR, at=site)
    entry = find_entry(operator, "acme is paused in invoices")
    expect(entry).to_contain_text("Reason: Legal hold, do not resume")
    entry.get_by_role("link", name="Resume acme…").click()
    expect(operator.dialog).to_contain_text("914 held jobs")
    operator.watch.check()


@pytest.mark.slow
def test_expired_jobs_open_an_incident_that_leads_to_them_and_can_be_marked_as_known(visit, site):
    enqueue(site, "codes", count=890, expires_at=datetime(2020, 1, 1, tzinfo=UTC))
    fresh = enqueue(site, "codes", count=10)
    site.start_worker(queues="codes")
    wait_for_state(site, fresh[-1], JobState.COMPLETED)
    console = visit("/", at=site)
    page, entry = console.page, find_entry(console, "Most echo jobs expire")
    expect(entry).to_contain_text("890 of 900 did not start or retry in time in codes", timeout=90_000)

    entry.get_by_role("link", name="See jobs").click()
    expect(page.locator("#jobs")).to_contain_text("of 890 jobs")
    console.open("/queues/codes")
    expect(page.locator("#queue-summary")).to_contain_text("Failed attempts0%")
    expect(page.locator("#throughput")).to_contain_text("Expired")
    console.watch.check_widths()

    console.go_to("Overview")
    entry.locator("summary").click(timeout=60_000)  # the menu appears when the incident is stored
    entry.get_by_role("button", name="Mark as known").click()
    expect(entry).to_have_count(0)
    console.go_to("Queues")
    expect(console.queue_row("codes")).to_contain_text("890 jobs expired in the last hour")


@pytest.mark.slow
def test_the_count_of_an_incident_stays_beside_its_button_on_a_phone(visit, site, queue):
    with LiveQueue(site.redis_url, queue) as jobs:
        jobs.add()
        jobs.make_due(jobs.add(delay_ms=3_600_000), at_ms=jobs.now_ms() - 600_000)
    entry = find_entry(visit(at=site, width=320), f"No worker runs {queue}")

    unit = entry.get_by_text("jobs waiting or overdue").bounding_box()

    assert unit["x"] + unit["width"] <= entry.get_by_role("link", name="See workers").bounding_box()["x"]


@pytest.mark.slow
def test_account_for_one_queue_sees_only_its_own_problems(visit, site):
    with raw_client(site.redis_url) as raw:
        for queue in (f"billing-{number}" for number in range(9)):
            [job_id] = enqueue(site, queue)
            raw.hincrby(queue_key(queue, f"job:{job_id}"), "ready_at", -600_000)
    enqueue(site, "mail", count=5)
    site.store.run(pause_queue("mail", user="ben", reason="Provider is down"))
    admin = visit("/users", at=site)
    admin.page.get_by_role("link", name="New user…").click()
    admin.page.get_by_label("Username", exact=True).fill("mila")
    admin.page.get_by_label("operator").check()
    admin.page.get_by_role("textbox", name="Queues").fill("mail")
    admin.page.get_by_role("button", name="Create user").click()

    mila = visit("/", login=("mila", admin.page.locator("#secret").inner_text()), at=site)
    mila.choose_password()

    own = mila.page.locator(".incident")
    expect(own.filter(has_text="mail is paused")).to_contain_text("Provider is down")
    expect(own.filter(has_text="billing")).to_have_count(0)
    mila.watch.check_widths()
    own.get_by_role("link", name="Resume…").click()
    mila.dialog.get_by_role("button", name="Resume").click()
    mila.expect_message("Resumed mail.")
