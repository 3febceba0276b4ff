"""An operator sees a provider fail before its jobs die, finds a bad worker, and pauses everything for maintenance."""

import sys
from pathlib import Path

import pytest
from playwright.sync_api import expect

from e2e import failing
from e2e.producing import count, enqueue, worker_id
from e2e.product import running
from leaseforge.core.queries.queues import list_queues
from leaseforge.core.transitions.actions.queues import pause_queue
from leaseforge.model.states import JobState
from tests.support import Process, eventually_sync

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    """A separate installation, so that its overview and its queues belong to these stories."""
    with running(tmp_path_factory.mktemp("trouble")) as product:
        start_worker(product, "sms,invoices")
        yield product


def start_worker(product, queues, **env):
    command = [Path(sys.executable).with_name("leaseforge"), "worker", failing.__name__, "--queues", queues]
    env |= {"LEASEFORGE_REDIS_URL": product.redis_url, "LEASEFORGE_METRICS_ADDR": "127.0.0.1:0"}
    log = product.folder / f"worker-{len(product.workers)}.log"
    worker = Process([*command, "--lease", "3"], output_file=log, env=env | {"LEASEFORGE_RELEASE": "v7"})
    product.workers.append(worker)
    worker.wait_for_output("worker_started")
    return worker


def test_provider_is_down_and_three_hundred_jobs_wait_to_retry(visit, site):
    """The first button leaves the queue's other type running. A pause names it, and Run now starts with a trial."""
    outage = site.folder / "outage"
    outage.touch()
    console = visit(at=site)
    page = console.page

    enqueue(site, "sms", count=300, type=failing.send_sms.name, payload={"outage_file": str(outage)})
    enqueue(site, "sms", count=20, type=failing.reset_password.name, payload={})

    incident = page.locator(".incident").filter(has_text="send_sms is failing")
    expect(incident).to_contain_text("300 of its 300 attempts failed", timeout=60_000)
    expect(incident).to_contain_text("ConnectionError: sms.example.com does not answer")
    expect(incident).to_contain_text("300 jobs wait to retry")
    console.watch.check()
    for path in ("/queues", "/queues/sms", "/incidents", "/"):
        console.open(path)
        expect(page.locator("#main")).to_contain_text("send_sms is failing", timeout=60_000)
        console.watch.check_widths()

    incident.locator(".actions > *").first.click()
    expect(console.heading()).to_have_text("Jobs")
    expect(page.locator("#main")).to_contain_text("ConnectionError: sms.example.com does not answer")
    enqueue(site, "sms", type=failing.reset_password.name, payload={})
    eventually_sync(lambda: count(site, "sms", JobState.COMPLETED) == 21, within_s=60)

    console.go_to("Overview")
    incident.get_by_label("Actions for send_sms").click()
    incident.get_by_role("link", name="Pause queue…").click()
    expect(console.dialog).to_contain_text("2 job types stop: reset_password, send_sms")
    console.watch.check()
    console.dialog.get_by_role("button", name="Pause", exact=True).click()
    expect(incident).to_contain_text("The queue is paused.")

    outage.unlink()
    page.get_by_role("link", name="Resume…").click()
    console.dialog.get_by_role("button", name="Resume", exact=True).click()
    expect(incident).not_to_contain_text("The queue is paused.")
    incident.get_by_label("Actions for send_sms").click()
    incident.get_by_role("button", name="Run now…").click()
    console.dialog.get_by_role("button", name="Run", exact=True).click()
    expect(page.locator("#main")).to_contain_text("Tried 10 first: 10 completed")
    page.get_by_role("link", name="Run the other 290…").click()
    console.dialog.get_by_role("button", name="Run 290").click()

    eventually_sync(lambda: count(site, "sms", JobState.COMPLETED) == 321, within_s=60)
    console.go_to("Overview")
    expect(incident).to_have_count(0, timeout=60_000)


def test_worker_with_a_full_disk_is_named_and_quieted(visit, site):
    """The cause takes no click. Quieting takes two, and the retry of the dead jobs starts with a third."""
    bad = start_worker(site, "invoices", DISK_IS_FULL="1")
    row_id = f"[id='worker-{worker_id(site, bad)}']"

    def both_have_run_jobs():
        enqueue(site, "invoices", count=2, type=failing.render_invoice.name, payload={})
        return min(count(site, "invoices", state) for state in (JobState.DEAD, JobState.COMPLETED)) >= 30

    eventually_sync(both_have_run_jobs, within_s=60, every_s=0.05)
    console = visit(at=site)
    page = console.page

    incident = page.locator(".incident").filter(has_text="render_invoice fails on")
    expect(incident).to_contain_text(f":{bad.pid}", timeout=60_000)
    expect(incident).to_contain_text("No space left on device", timeout=60_000)
    expect(incident).not_to_contain_text("release")
    incident.get_by_role("link", name="Quiet…").click()
    console.watch.check()
    console.dialog.get_by_role("button", name="Quiet", exact=True).click()
    expect(incident.get_by_role("button", name="Retry…")).to_be_visible()

    console.go_to("Workers")
    row = page.locator(row_id)
    expect(row.locator("[data-label='Failed attempts']")).to_have_text(str(count(site, "invoices", JobState.DEAD)))
    expect(row).to_contain_text("Fails render_invoice")
    console.watch.check_widths()
    row.get_by_role("checkbox").check()
    expect(page.get_by_role("button", name="Quiet…")).to_be_hidden()
    page.get_by_role("button", name="Resume…").click()
    console.dialog.get_by_role("button", name="Resume", exact=True).click()
    expect(row).to_contain_text("Active")
    console.watch.check()


def test_all_queues_are_paused_in_three_clicks_and_a_legal_hold_survives(visit, site):
    for queue in ("exports", "mail", "reports"):
        enqueue(site, queue, delay_ms=3_600_000)
    site.store.run(pause_queue("exports", user="lena", reason="legal hold"))
    console = visit("/queues", at=site)
    page, dialog = console.page, console.dialog

    def reasons():
        return {queue.name: queue.pause_reason for queue in site.store.run(list_queues()) if queue.paused}

    page.get_by_label("Select all on this page").click()
    page.get_by_role("button", name="Pause…").click()
    dialog.get_by_label("Reason").fill("x" * 501)
    expect(dialog.locator("input:invalid")).to_have_value("x" * 501)
    dialog.get_by_label("Reason").fill("database upgrade")
    console.watch.check()
    dialog.get_by_role("button", name="Pause", exact=True).click()

    console.expect_message("Paused")
    names = [queue.name for queue in site.store.run(list_queues())]
    assert reasons() == dict.fromkeys(names, "database upgrade") | {"exports": "legal hold"}

    page.get_by_label("Select all on this page").click()
    page.get_by_role("button", name="Resume…").click()
    expect(dialog).to_contain_text("legal hold")
    console.watch.check()
    dialog.get_by_label("database upgrade").check()
    dialog.get_by_role("button", name="Resume", exact=True).click()

    console.expect_message("1 stays paused.")
    assert reasons() == {"exports": "legal hold"}
