"""Every page is accessible in both themes, fits wide and narrow screens, and shows hostile texts as text."""

from collections.abc import Callable
from urllib.parse import quote, urlencode

import pytest
from msgspec.structs import replace
from playwright.sync_api import expect

from e2e.console import Console
from e2e.producing import dead_jobs, enqueue, pause, wait_for_state, worker_id
from e2e.product import ADMIN, VIEWER, Product
from leaseforge import Schedule
from leaseforge.features.bulk.actions import create_operation, get_operation
from leaseforge.features.bulk.model import BulkAction, BulkRequest, BulkState
from leaseforge.features.schedules.actions import run_schedule, save_schedule
from leaseforge.features.workers.crashes import record_crash
from leaseforge.features.workers.registration import register_worker
from leaseforge.model.jobs import JobState
from leaseforge.model.query import JobQuery
from leaseforge.model.validation import new_job
from tests.api.support import worker_report
from tests.support import eventually_sync
from tests.support.invalid_data import store_unchecked_job

pytestmark = pytest.mark.slow

HOSTILE = [
    '"><img src=x onerror=alert(1)><script>alert(1)</script>',
    "</pre></section><h1>taken over</h1>" + "W" * 90,
    "\u202egnp.exe\u2066" + "😀" * 20,
]
WORKER = '"><svg/onload=alert(1)>' + "W" * 30
OPERATION = "fedcba9876543210fedcba9876543210"
_INJECTED = "main script, main img, main iframe, main [onerror], main [onload], main [style]"


def add_data(product: Product, queue: str) -> list[str]:
    """Adds jobs in all states, workers, a schedule and an operation, all with hostile texts. Returns all pages."""
    for text in HOSTILE:
        fields = {"payload": {text: [text], "password": text}, "type": text, "tags": (text[:16],)}
        product.store.run(store_unchecked_job(queue="hostile", unique_key=text, **fields))
        product.store.run(store_unchecked_job(queue="hostile", delay_ms=3_600_000, **fields))
    pause(product, ["hostile"])
    everything = "".join(HOSTILE)
    [dead] = dead_jobs(product, queue, message=everything)
    [done] = enqueue(product, queue, type="generate_pdf", payload={"title": "Report"})
    [running] = enqueue(product, queue, type="sleep", payload={"duration_ms": 120_000})
    wait_for_state(product, done, JobState.COMPLETED)
    wait_for_state(product, running, JobState.RUNNING)
    report = replace(worker_report(WORKER), host=everything[:60], ttl_ms=600_000, types=tuple(HOSTILE))
    product.store.run(register_worker(report))
    group = JobQuery().narrow(queue=queue, state=JobState.DEAD)
    request = BulkRequest(BulkAction.RETRY, group, created_by=everything[:60], reason=everything)
    product.store.run(create_operation(OPERATION, request))
    eventually_sync(lambda: product.store.run(get_operation(OPERATION)).state is BulkState.READY, within_s=30.0)
    worker = worker_id(product, product.workers[0])
    job = new_job("echo", {everything: everything}, queue=queue)
    product.store.run(save_schedule("nightly", job, Schedule("0 3 * * *")))
    product.store.run(run_schedule("nightly"))
    product.store.run(register_worker(replace(report, id="crashed", pid=2)))
    product.store.run(record_crash(report.host, 2, 137, everything))
    return [
        *(f"/workers/{quote(WORKER, safe='')}", "/workers", "/workers/crashed", f"/workers/{worker}"),
        *("", "/queues", "/queues/hostile", f"/queues/{queue}/settings", f"/queues/{queue}/pause"),
        *("/jobs?q=queue:hostile", "/jobs?q=queue:hostile+type:none", "/jobs/new", "/failed"),
        *(f"/jobs/{dead}", f"/jobs/{done}", f"/jobs/{running}", f"/jobs/{dead}/edit"),
        *("/schedules", "/schedules/nightly", "/schedules/nightly/edit"),
        *("/operations", f"/operations/{OPERATION}", "/metrics", "/system", "/views", "/audit"),
        *(f"/search?{urlencode({'q': HOSTILE[0]})}", "/account", "/account/tokens/new"),
        *("/users", f"/users/{ADMIN[0]}", f"/users/{VIEWER[0]}/delete", "/new-user", "/tokens"),
        *("/leases", "/delayed", "/waits", f"/jobs/{running}/restart", "/incidents", "/alerts", "/alerts/new"),
    ]


@pytest.mark.timeout(400)
def test_every_page_is_accessible_and_fits_the_screen(
    visit: Callable[..., Console], product: Product, served_queue: str
) -> None:
    console = visit()
    for path in add_data(product, served_queue):
        console.open(path)
        expect(console.page.locator("main h1")).to_be_visible()
        expect(console.page.get_by_role("heading", name="taken over")).to_have_count(0)
        assert console.page.locator(_INJECTED).count() == 0, path
        console.watch.check_widths()
    with console.watch.expecting(404):
        console.open("/jobs/not-an-id")
        expect(console.heading()).to_contain_text("No such")
    console.watch.check_widths()
    visit("/login", login=None).watch.check_widths()
