"""An operator finds a stuck job, a blocked schedule and a stalled batch, sees the cause, and gets the work going."""

import sys
from pathlib import Path

import pytest
from playwright.sync_api import expect

from e2e import hanging
from e2e.producing import wait_for_state
from e2e.product import running
from leaseforge import Client, Schedule
from leaseforge.model.keys import queue_key
from leaseforge.model.states import JobState
from tests.support import Process
from tests.support.raw_client import raw_client

pytestmark = pytest.mark.slow

HOUR_MS = 3_600_000


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    """An installation of its own, so that the incidents of other stories do not fill the overview."""
    with running(tmp_path_factory.mktemp("hanging")) as product, Client(product.redis_url) as client:
        options = ("--queues", "imports,stock,letters", "--lease", "3", "--drain", "0")
        command = [Path(sys.executable).with_name("leaseforge"), "worker", hanging.__name__, *options]
        env = {"LEASEFORGE_REDIS_URL": product.redis_url, "LEASEFORGE_METRICS_ADDR": "127.0.0.1:0"}
        product.workers.append(Process(command, output_file=product.folder / "worker.log", env=env))
        client.schedule("stock", hanging.sync_stock.job(True, queue="stock"), Schedule(every=1))
        stuck = client.enqueue(hanging.import_catalog, str(product.folder / "unlock"), queue="imports")
        members = [hanging.sync_stock.job(number == 50, queue="letters") for number in range(60)]
        batch = client.batch(members, then=hanging.sync_stock.job(False, queue="letters"))
        for job in members:
            wait_for_state(product, job.id, JobState.RUNNING if job is members[50] else JobState.COMPLETED)
        wait_for_state(product, stuck.id, JobState.RUNNING)
        with raw_client(product.redis_url) as raw:
            raw.hincrby(queue_key("imports", f"job:{stuck.id}"), "started_at", -22 * 60_000)
            raw.hincrby(queue_key("letters", f"job:{members[50].id}"), "started_at", -HOUR_MS)
            raw.hincrby(queue_key("letters", f"batch:letters/{batch.id}"), "rev", -HOUR_MS * 1000)
        yield product, batch.id


def open_blocking_job(console, title):
    incident = console.page.locator(".incident").filter(has_text=title)
    incident.get_by_role("link", name="Open job").click(timeout=60_000)


def show_stack_and_restart(console, line):
    console.page.get_by_role("button", name="Show stack").click()
    expect(console.dialog).to_contain_text(line)
    console.watch.check()
    console.dialog.get_by_role("link", name="Restart job…").click()
    console.dialog.get_by_role("button", name="Restart job").click()
    console.expect_message("Job restarted.")


def test_stuck_job_shows_its_stack_and_is_restarted_while_its_thread_runs_on(visit, site):
    product, _ = site
    console = visit(at=product)
    page = console.page

    open_blocking_job(console, "import_catalog is stuck")
    expect(console.heading()).to_contain_text("Stuck")
    expect(page.locator("#progress")).to_contain_text("Last progress")
    show_stack_and_restart(console, "in import_catalog")

    expect(console.heading()).to_contain_text("Completed")
    console.go_to("Leases")
    expect(page.locator("#abandoned")).to_contain_text("import_catalog", timeout=60_000)
    console.watch.check_widths()
    page.locator("#abandoned").get_by_role("link", name="import_catalog").click()
    expect(console.heading()).to_contain_text("May still be running")
    (product.folder / "unlock").touch()
    expect(console.heading()).not_to_contain_text("May still be running")


def test_job_that_blocks_a_schedule_is_cancelled(visit, site):
    console = visit(at=site[0])
    page = console.page

    open_blocking_job(console, "Schedule stock skips its runs")
    page.get_by_role("link", name="Cancel…").click()
    console.dialog.get_by_role("button", name="Cancel job").click()

    expect(page.locator("#timeline")).to_contain_text("Stopped after")
    console.open("/jobs?q=queue:stock+state:running")
    expect(page.locator("#jobs tbody tr")).to_have_count(1)


def test_stalled_batch_ends_after_its_open_member_is_restarted(visit, site):
    product, batch_id = site
    console = visit(f"/jobs/{batch_id}", at=product)
    expect(console.page.locator("#timeline .child").first).to_contain_text("Running")
    console.go_to("Overview")

    open_blocking_job(console, "sync_stock is stuck")
    show_stack_and_restart(console, "waits for the warehouse")

    wait_for_state(product, batch_id, JobState.COMPLETED)
