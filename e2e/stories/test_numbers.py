"""While a provider is down, the numbers of each page agree with what the worker sees."""

import pytest
from playwright.sync_api import expect

from e2e import failing
from e2e.producing import count, enqueue
from e2e.product import running
from e2e.stories.test_trouble import start_worker
from leaseforge.model.states import JobState
from tests.support import eventually_sync

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    """A separate installation. In `sms` 300 of 330 attempts have failed, and in `hooks` 40 of 160."""
    with running(tmp_path_factory.mktemp("numbers")) as product:
        start_worker(product, "sms,hooks")
        (product.folder / "down").touch()
        for queue, jobs, file in (("sms", 30, "up"), ("hooks", 120, "up"), ("sms", 300, "down"), ("hooks", 40, "down")):
            payload = {"outage_file": str(product.folder / file)}
            enqueue(product, queue, count=jobs, type=failing.send_sms.name, payload=payload)
        eventually_sync(lambda: count(product, "sms", JobState.RETRYING) == 300, within_s=60)
        yield product


def tile(page, label):
    return page.locator(".stat").filter(has_text=label).locator("dd").first


def test_every_number_agrees_with_the_alarm_of_an_outage(visit, site):
    console = visit("/queues/sms", at=site)
    page, chart = console.page, console.page.get_by_role("region", name="Throughput")

    expect(console.heading()).to_contain_text("Failing", timeout=60_000)
    expect(page.locator("#queue-summary")).to_contain_text("300 of its 330 attempts failed")
    expect(tile(page, "Failed attempts")).to_have_text("91%")
    expect(tile(page, "Retrying")).to_have_text("300")
    expect(chart).to_contain_text("Failed with retry 300 in total")
    expect(chart.locator(".chart .bars.retrying")).to_be_visible()

    console.go_to("Overview")
    expect(tile(page, "Retrying")).to_have_text("340")
    expect(chart).to_contain_text("Failed with retry 340 in total", timeout=60_000)


def test_a_queue_shows_its_retrying_jobs_although_most_jobs_complete(visit, site):
    console = visit("/queues", at=site)

    expect(console.cell("hooks", "Retrying")).to_have_text("40")
    console.queue_row("hooks").get_by_role("link", name="hooks").click()
    expect(tile(console.page, "Failed attempts")).to_have_text("25%")
    expect(console.heading()).to_have_text("hooks")
